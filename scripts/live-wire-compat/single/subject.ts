import { randomBytes } from 'node:crypto';
import { eventually, type ListedPeer } from '../../lib/node-process.js';
import { expect, expectEqual, show } from '../check.js';
import { addressFacing, type HttpProbe, patientExchange, type TimedAnswer } from '../http.js';
import { Recorder } from '../recorders/recorder.js';
import { type Dialect, dialectOfHeader } from '../wire/dialect.js';
import { isObject, type JsonObject, parseObject } from '../wire/message.js';

/** How long checks wait, in milliseconds. */
interface Timing {
  /** Timeout for an expected event. */
  readonly answerMs: number;
  /** How long to watch for an event that must not happen. */
  readonly quietMs: number;
  /** Timeout for the response to a write that gets no quorum. */
  readonly writeMs: number;
  /** Timeout for the node to close an idle WebSocket. */
  readonly silenceMs: number;
}

const DEFAULT_TIMING: Timing = { answerMs: 8000, quietMs: 700, writeMs: 30_000, silenceMs: 17_000 };

export interface SubjectOptions {
  readonly url: URL;
  readonly secret?: string;
  /** What the fake peers speak. Defaults to the node's own dialect. */
  readonly dialect?: Dialect | undefined;
  /** Whether known deviations of upstream nodes count as failures. */
  readonly strict: boolean;
  /** The address that the fake peers advertise. Defaults to our local address on a connection to the node. */
  readonly recorderAddress?: string;
  readonly timing?: Timing;
  /** Restarts the node on the same ports if a check has crashed it. */
  readonly restart?: () => Promise<void>;
}

export interface PeerSettings {
  readonly isTransient?: boolean;
  /** Makes a peer that sends requests but answers none, as if it were behind NAT. */
  readonly isHidden?: boolean;
}

interface TtlBounds {
  readonly min: number;
  readonly max: number;
}

/** With up to this many enclave peers, all of them receive each write. With more, a random subset does. */
const FULL_FAN_OUT = 10;

/**
 * The node under test and the recorders that act as its peers. Single-node checks receive this as their context, and
 * use it to send client requests and to join fake peers to the node.
 */
export class Subject {
  readonly url: URL;
  readonly strict: boolean;
  readonly secret: string | undefined;
  readonly timing: Timing;
  readonly nodeId: string;
  readonly enclave: string;
  readonly network: string;
  /** The value of X-REPRAM-Node, for the report. */
  readonly implementation: string;
  /** The dialect of the node's client API. */
  readonly ownDialect: Dialect;
  /** What the fake peers speak. */
  readonly dialect: Dialect;
  /** A random run id that keeps keys and node ids from colliding with those of other runs. */
  readonly run: string = randomBytes(4).toString('hex');
  readonly #address: string;
  readonly #restart: (() => Promise<void>) | undefined;
  readonly #peers = new Map<string, Promise<Recorder>>();
  readonly #opened: Recorder[] = [];
  #bounds: Promise<TtlBounds> | undefined;

  private constructor(options: SubjectOptions, address: string, health: TimedAnswer, identity: JsonObject) {
    this.url = options.url;
    this.strict = options.strict;
    this.secret = options.secret;
    this.timing = options.timing ?? DEFAULT_TIMING;
    this.nodeId = String(identity['node_id'] ?? '');
    this.enclave = String(identity['enclave'] || 'default');
    this.network = String(identity['network'] ?? '');
    this.implementation = String(health.headers['x-repram-node'] ?? '');
    this.ownDialect = dialectOfHeader(this.implementation);
    this.dialect = options.dialect ?? this.ownDialect;
    this.#address = address;
    this.#restart = options.restart;
  }

  /** Reads the node's identity from /v1/health. Rejects if the URL doesn't answer like a REPRAM node. */
  static async meet(options: SubjectOptions): Promise<Subject> {
    const address = options.recorderAddress ?? (await addressFacing(options.url));
    const health = await patientExchange(options.url, { path: '/v1/health' });
    const identity = parseObject(health.text);
    if (health.status !== 200 || identity === undefined) {
      throw new Error(
        `not a REPRAM node: ${options.url.origin}/v1/health returned ${health.status} ${show(health.text)}`,
      );
    }
    return new Subject(options, address, health, identity);
  }

  request(exchange: HttpProbe): Promise<TimedAnswer> {
    return patientExchange(this.url, exchange);
  }

  get(path: string): Promise<TimedAnswer> {
    return this.request({ path });
  }

  async json(path: string): Promise<JsonObject> {
    const answer = await this.get(path);
    expectEqual(answer.status, 200, `GET ${path}`);
    const object = parseObject(answer.text);
    expect(object !== undefined, `GET ${path}: expected a JSON object, got ${show(answer.text)}`);
    return object;
  }

  /** Prefixes `name` with the run id. `name` may contain any characters. */
  key(name: string): string {
    return `wc-${this.run}-${name}`;
  }

  put(key: string, body: Uint8Array | string, headers: Record<string, string> = {}, query = ''): Promise<TimedAnswer> {
    return this.request({
      method: 'PUT',
      path: `${dataPath(key)}${query}`,
      headers,
      body,
      timeoutMs: this.timing.writeMs,
    });
  }

  /** Writes a value and accepts both 201 and 202, for checks that aren't about the quorum. */
  async store(key: string, body: Uint8Array | string, headers: Record<string, string> = {}, query = ''): Promise<void> {
    const answer = await this.put(key, body, headers, query);
    expect(answer.status === 201 || answer.status === 202, `PUT ${show(key)}: ${answer.status} ${show(answer.text)}`);
  }

  read(key: string): Promise<TimedAnswer> {
    return this.get(dataPath(key));
  }

  /** Returns a stored key's X-Original-TTL in seconds. */
  async originalTtl(key: string): Promise<number> {
    const answer = await this.read(key);
    expectEqual(answer.status, 200, `GET ${show(key)}`);
    return Number(answer.headers['x-original-ttl']);
  }

  /** Finds the node's TTL limits by writing values with TTLs of one second and about three years. */
  ttlBounds(): Promise<TtlBounds> {
    this.#bounds ??= this.#readBounds();
    return this.#bounds;
  }

  /** Clamps `seconds` to the node's TTL limits. */
  async clampedTtl(seconds: number): Promise<number> {
    const { min, max } = await this.ttlBounds();
    return Math.min(Math.max(seconds, min), max);
  }

  async topology(): Promise<readonly ListedPeer[]> {
    const { peers } = await this.json('/v1/topology');
    expect(Array.isArray(peers), `GET /v1/topology: peers is not an array: ${show(peers)}`);
    return peers.filter(isObject).map((peer) => ({
      id: String(peer['id'] ?? ''),
      address: String(peer['address'] ?? ''),
      http_port: Number(peer['http_port']),
      enclave: String(peer['enclave'] || 'default'),
    }));
  }

  async lists(id: string): Promise<boolean> {
    return (await this.topology()).some((peer) => peer.id === id);
  }

  /** Returns the recorder with this name, joining it to the node on first use. It stays up until the end of the run. */
  peer(name: string, enclave: string = this.enclave, settings: PeerSettings = {}): Promise<Recorder> {
    const known = this.#peers.get(name);
    if (known !== undefined) return known;
    const joining = this.open(name, enclave, settings).then((recorder) => this.join(recorder));
    joining.catch(() => undefined);
    this.#peers.set(name, joining);
    return joining;
  }

  get recorders(): readonly Recorder[] {
    return this.#opened;
  }

  /** Opens a recorder without joining it to the node. */
  async open(name: string, enclave: string = this.enclave, settings: PeerSettings = {}): Promise<Recorder> {
    const { isTransient = false, isHidden = false } = settings;
    const recorder = await Recorder.open({
      id: `wc-${this.run}-${name}`,
      enclave,
      address: this.#address,
      dialect: this.dialect,
      isTransient,
      ...(this.secret === undefined ? {} : { secret: this.secret }),
    });
    recorder.conduct.answers = !isHidden;
    recorder.book.give(this.nodeId, this.url);
    this.#opened.push(recorder);
    return recorder;
  }

  /** Joins via bootstrap. Falls back to a SYNC if the node is public and refuses because it isn't a root. */
  async join(recorder: Recorder): Promise<Recorder> {
    const answer = await recorder.bootstrap(this.url);
    if (this.refusalOf(answer) !== undefined) {
      await recorder.deliver(this.url, recorder.message('SYNC', { node_info: recorder.info }));
    } else {
      expectEqual(answer.status, 200, `bootstrap of ${recorder.id} (${answer.text.trim()})`);
    }
    // A node needn't count a transient among its peers.
    if (recorder.info.inbound !== 'false') await this.untilListed(recorder.id);
    return recorder;
  }

  /** If the node had a valid reason to refuse a bootstrap request, returns that reason. Otherwise returns undefined. */
  refusalOf({ status }: TimedAnswer): string | undefined {
    return status === 403 && this.network === 'public' ? '403: the node is public and not on the root list' : undefined;
  }

  async untilListed(id: string): Promise<void> {
    await eventually(() => this.lists(id), `${id} to appear in /v1/topology`, this.timing.answerMs, 50);
  }

  /** Returns our fake peers in the node's enclave, and the number of other peers in that enclave. */
  async enclavePeers(): Promise<{ readonly recorders: readonly Recorder[]; readonly others: number }> {
    const recorders = this.#opened.filter((recorder) => recorder.info.enclave === this.enclave);
    const ids = new Set(recorders.map((recorder) => recorder.id));
    const peers = (await this.topology()).filter((peer) => peer.enclave === this.enclave);
    return { recorders, others: peers.filter((peer) => !ids.has(peer.id)).length };
  }

  /**
   * If the node sends each write to only a random subset of its peers, returns a reason to skip the check. Otherwise
   * returns undefined.
   */
  async chanceOfFanOut(): Promise<string | undefined> {
    const { recorders, others } = await this.enclavePeers();
    const isFull = recorders.length + others <= FULL_FAN_OUT;
    return isFull ? undefined : `more than ${FULL_FAN_OUT} enclave peers: the fan-out is random`;
  }

  async isAlive(): Promise<boolean> {
    try {
      return (await this.get('/v1/health')).status === 200;
    } catch {
      return false;
    }
  }

  /** If a check crashed the node, restarts it and rejoins its peers so that later checks can run. */
  async revive(): Promise<void> {
    if (this.#restart === undefined || (await this.isAlive())) return;
    await this.#restart();
    for (const peer of await Promise.allSettled(this.#peers.values())) {
      if (peer.status === 'fulfilled') await this.join(peer.value).catch(() => undefined);
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.#opened.map((recorder) => recorder.close()));
  }

  async #readBounds(): Promise<TtlBounds> {
    await this.store(this.key('ttl-min'), 'x', { 'X-TTL': '1' });
    await this.store(this.key('ttl-max'), 'x', { 'X-TTL': '99999999' });
    return { min: await this.#minTtl(), max: await this.originalTtl(this.key('ttl-max')) };
  }

  /**
   * Reads the node's minimum TTL from a test value. A 404 means that the minimum is one second and the value has
   * already expired.
   */
  async #minTtl(): Promise<number> {
    const answer = await this.read(this.key('ttl-min'));
    return answer.status === 404 ? 1 : Number(answer.headers['x-original-ttl']);
  }
}

/** Percent-encodes the key, including any slashes. */
export function dataPath(key: string): string {
  return `/v1/data/${encodeURIComponent(key)}`;
}
