// A LangGraph checkpointer. It uses two kinds of keys:
//
//   <prefix>checkpoints/<thread>/<namespace>/<checkpoint>/
//   <prefix>writes/<thread>/<namespace>/<checkpoint>/<task>/<index>/
//
// Each checkpoint holds all its channel values, so it stays complete when older checkpoints expire.
import { isDeepStrictEqual } from 'node:util';
import {
  BaseCheckpointSaver,
  compareWritesSortKeys,
  getCheckpointId,
  maxChannelVersion,
  TASKS,
  WRITES_IDX_MAP,
  writesSortKey,
} from '@langchain/langgraph-checkpoint';

export class RepramSaver extends BaseCheckpointSaver {
  #client;
  #prefix;
  #ttl;

  /**
   * @param {ReturnType<typeof import('repram-node/client').connect>} client
   * @param {{ prefix?: string, ttl?: string | number, serde?: BaseCheckpointSaver['serde'] }} [options]
   */
  constructor(client, { prefix = 'langgraph/', ttl = '24h', serde } = {}) {
    super(serde);
    this.#client = client;
    this.#prefix = prefix;
    this.#ttl = ttl;
  }

  async put(config, checkpoint, metadata, newVersions) {
    const { thread, namespace = '', id: parentId } = placeOf(config);
    if (thread === undefined) throw new Error('saving a checkpoint needs configurable.thread_id');
    // A thread starts with only the channels that were written. A fork inherits the others.
    const inherits = parentId !== undefined || metadata.source === 'fork';
    const values = Object.entries(checkpoint.channel_values).filter(([channel]) => inherits || channel in newVersions);
    await this.#save(this.#key('checkpoints', thread, namespace, checkpoint.id), {
      thread,
      namespace,
      parentId,
      checkpoint: await this.#encode({ ...checkpoint, channel_values: Object.fromEntries(values) }),
      metadata: await this.#encode(metadata),
    });
    return configOf(thread, namespace, checkpoint.id);
  }

  async putWrites(config, writes, task, path = '') {
    const { thread, namespace = '', id } = placeOf(config);
    if (thread === undefined || !id) throw new Error('saving writes needs configurable.thread_id and checkpoint_id');
    await Promise.all(
      writes.map(async ([channel, value], position) => {
        const index = Object.hasOwn(WRITES_IDX_MAP, channel) ? WRITES_IDX_MAP[channel] : position;
        const key = this.#key('writes', thread, namespace, id, task, index);
        // A repeated task keeps its first result. Errors and interrupts have a negative index, and are replaced.
        if (index >= 0 && (await this.#client.exists(key, { quorum: true }))) return;
        await this.#save(key, { path, task, index, channel, value: await this.#encode(value) });
      }),
    );
  }

  async getTuple(config) {
    const { thread, namespace = '', id } = placeOf(config);
    if (thread === undefined) return undefined;
    const [key] = id ? [this.#key('checkpoints', thread, namespace, id)] : await this.#find({ thread, namespace });
    const record = key && (await this.#client.getJson(key, { quorum: true }));
    return record && this.#tupleOf(record);
  }

  async *list(config, { before, filter = {}, limit = Infinity } = {}) {
    let left = limit;
    for (const key of await this.#find(placeOf(config), before?.configurable?.checkpoint_id)) {
      if (left <= 0) return;
      const record = await this.#client.getJson(key);
      if (!record) continue; // It has just expired.
      const metadata = await this.#decode(record.metadata);
      if (!Object.entries(filter).every(([name, value]) => isDeepStrictEqual(metadata[name], value))) continue;
      left -= 1;
      yield await this.#tupleOf(record);
    }
  }

  async deleteThread(thread) {
    for (const kind of ['checkpoints', 'writes']) {
      for (const key of await this.#client.keys(this.#key(kind, thread))) await this.#client.delete(key);
    }
  }

  /** Returns the keys of the matching checkpoints, newest first. Checkpoint ids sort by time. */
  async #find({ thread, namespace, id }, beforeId) {
    const prefix = thread === undefined ? this.#key('checkpoints') : this.#key('checkpoints', thread);
    return (await this.#client.keys(prefix))
      .map(parseCheckpointKey)
      .filter((found) => namespace === undefined || found.namespace === namespace)
      .filter((found) => (!id || found.id === id) && (!beforeId || found.id < beforeId))
      .sort((a, b) => (a.id < b.id ? 1 : -1))
      .map((found) => found.key);
  }

  async #tupleOf({ thread, namespace, parentId, ...record }) {
    const checkpoint = await this.#decode(record.checkpoint);
    // Before format 4, LangGraph kept pending sends in the parent's writes.
    if (checkpoint.v < 4 && parentId) this.#addSends(checkpoint, await this.#writesOf(thread, namespace, parentId));
    return {
      config: configOf(thread, namespace, checkpoint.id),
      parentConfig: parentId && configOf(thread, namespace, parentId),
      checkpoint,
      metadata: await this.#decode(record.metadata),
      pendingWrites: await this.#writesOf(thread, namespace, checkpoint.id),
    };
  }

  #addSends(checkpoint, writes) {
    const versions = Object.values(checkpoint.channel_versions);
    checkpoint.channel_values[TASKS] = writes.filter(([, channel]) => channel === TASKS).map(([, , value]) => value);
    checkpoint.channel_versions[TASKS] = versions.length > 0 ? maxChannelVersion(...versions) : this.getNextVersion();
  }

  async #writesOf(thread, namespace, id) {
    const entries = await this.#client.list(this.#key('writes', thread, namespace, id), { values: true });
    const order = ({ path, task, index }) => writesSortKey(path, task, index);
    const writes = entries.map((entry) => entry.json()).sort((a, b) => compareWritesSortKeys(order(a), order(b)));
    return Promise.all(writes.map(async ({ task, channel, value }) => [task, channel, await this.#decode(value)]));
  }

  /** Every part ends with a slash, so that listing thread `a` doesn't find thread `ab`. */
  #key(...parts) {
    return this.#prefix + parts.map((part) => `${encodeURIComponent(part)}/`).join('');
  }

  async #save(key, record) {
    const { quorum } = await this.#client.put(key, record, { ttl: this.#ttl, exactTtl: true });
    if (!quorum) throw new Error(`too few nodes have stored ${key}`);
  }

  async #encode(value) {
    const [type, bytes] = await this.serde.dumpsTyped(value);
    return { type, base64: Buffer.from(bytes).toString('base64') };
  }

  #decode({ type, base64 }) {
    return this.serde.loadsTyped(type, new Uint8Array(Buffer.from(base64, 'base64')));
  }
}

function placeOf(config) {
  const { thread_id: thread, checkpoint_ns: namespace } = config.configurable ?? {};
  return { thread, namespace, id: getCheckpointId(config) || undefined };
}

function configOf(thread, namespace, id) {
  return { configurable: { thread_id: thread, checkpoint_ns: namespace, checkpoint_id: id } };
}

function parseCheckpointKey(key) {
  const [namespace, id] = key.split('/').slice(-3, -1).map(decodeURIComponent);
  return { key, namespace, id };
}
