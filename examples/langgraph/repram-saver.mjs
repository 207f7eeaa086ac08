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
  isDeltaSnapshot,
  maxChannelVersion,
  TASKS,
  WRITES_IDX_MAP,
  writesSortKey,
} from '@langchain/langgraph-checkpoint';

export class RepramSaver extends BaseCheckpointSaver {
  #client;
  #prefix;
  #ttl;
  #keep;

  /**
   * @param {ReturnType<typeof import('repram-node/client').connect>} client
   * @param {{ prefix?: string, ttl?: string | number, keep?: number, serde?: BaseCheckpointSaver['serde'] }} [options]
   */
  constructor(client, { prefix = 'langgraph/', ttl = '24h', keep, serde } = {}) {
    super(serde);
    if (keep !== undefined && !(Number.isInteger(keep) && keep >= 2))
      throw new Error('keep must be a whole number, at least 2');
    this.#client = client;
    this.#prefix = prefix;
    this.#ttl = ttl;
    this.#keep = keep;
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
    // The checkpoint is saved, so a failed cleanup must not fail the step. The next one catches up.
    if (this.#keep && !usesDeltas(checkpoint, metadata))
      await this.#prune(thread, namespace, checkpoint.id).catch(console.warn);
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
        if (index >= 0 && (await this.#client.exists(key))) return;
        await this.#save(key, { path, task, index, channel, value: await this.#encode(value) });
      }),
    );
  }

  async getTuple(config) {
    const { thread, namespace = '', id } = placeOf(config);
    if (thread === undefined) return undefined;
    const [key] = id ? [this.#key('checkpoints', thread, namespace, id)] : await this.#find({ thread, namespace });
    const record = key && (await this.#client.getJson(key));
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

  /** Deletes the checkpoints and writes that are older than the last `keep` checkpoints. */
  async #prune(thread, namespace, newestId) {
    const keysOf = async (kind) => (await this.#client.keys(this.#key(kind, thread))).map((key) => this.#parse(key));
    const checkpoints = await keysOf('checkpoints');
    const oldestKept = checkpoints
      .filter((found) => found.namespace === namespace && found.id <= newestId)
      .at(-this.#keep);
    if (!oldestKept) return;
    // Each run of a subgraph has its own namespace, `<node>:<task>`, so the root graph cleans up after it.
    const isOurs = (found) => found.namespace === namespace || (namespace === '' && found.namespace.includes(':'));
    for (const found of [...checkpoints, ...(await keysOf('writes'))]) {
      if (isOurs(found) && found.id < oldestKept.id) await this.#client.delete(found.key, { hold: false });
    }
  }

  /** Returns the keys of the matching checkpoints, newest first. Checkpoint ids sort by time. */
  async #find({ thread, namespace, id }, beforeId) {
    const prefix = thread === undefined ? this.#key('checkpoints') : this.#key('checkpoints', thread);
    return (await this.#client.keys(prefix))
      .map((key) => this.#parse(key))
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

  #parse(key) {
    const [, , namespace, id] = key.slice(this.#prefix.length).split('/').map(decodeURIComponent);
    return { key, namespace, id };
  }

  async #save(key, record) {
    await this.#client.put(key, record, { ttl: this.#ttl });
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

/** A `DeltaChannel` rebuilds its value from older checkpoints, so they must stay. */
function usesDeltas(checkpoint, metadata) {
  return 'counters_since_delta_snapshot' in metadata || Object.values(checkpoint.channel_values).some(isDeltaSnapshot);
}
