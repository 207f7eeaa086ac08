import type { ProcessAnswer } from '../../../scripts/lib/node-process.js';
import { type RegisterChange, type RegisterOperation, SOME_VALUE } from '../../support/history/register/operation.js';
import type { DrillNode } from '../nodes.js';

/** A value and its entity tag, for use in `If-Match`. */
export interface Tagged {
  readonly value: string;
  readonly tag: string;
}

type RecordedOutcome = RegisterChange['outcome'];

/**
 * A response, or the reason why there was none. `refused` means that no node saw the request. `lost` means a timeout or
 * a broken connection.
 */
type RecordedReply = ProcessAnswer | 'refused' | 'lost';

type ChangeToRecord = Pick<RegisterChange, 'needs' | 'isPlain'> & {
  readonly headers?: Readonly<Record<string, string>>;
  /** The value's TTL. Omitted for a delete. */
  readonly ttlSeconds?: number;
};

const TIMEOUT_MS = 5000;

/** Statuses that guarantee that nothing was changed. */
const REJECTIONS: readonly number[] = [429, 503, 507];

/**
 * Sends each request exactly once, and records it for `checkRegisters`. The collections are never trimmed, because a
 * run is finite.
 */
export class Recorder {
  readonly #startedMs = performance.now();
  readonly #operations: RegisterOperation[] = [];
  readonly #valuesByTag = new Map<string, string>();
  readonly #lastSeen = new Map<string, Tagged>();
  /**
   * The entity tag from each 412 response. Tags are mapped to values at the end of the run, because the value may only
   * appear in a later response.
   */
  readonly #foundTags = new Map<RegisterOperation, string>();
  #valuesWritten = 0;

  /** The time base for all recorded operations. */
  get nowMs(): number {
    return performance.now() - this.#startedMs;
  }

  /** All recorded operations, sorted by the time they were sent. */
  get operations(): readonly RegisterOperation[] {
    const resolved = this.#operations.map((operation) => {
      const tag = this.#foundTags.get(operation);
      return tag === undefined ? operation : { ...operation, found: this.#valuesByTag.get(tag) ?? SOME_VALUE };
    });
    return resolved.sort((a, b) => a.invokedMs - b.invokedMs);
  }

  /** The last value that was read or written under this key. It may be out of date. */
  lastSeen(key: string): Tagged | undefined {
    return this.#lastSeen.get(key);
  }

  /** The keys that had a successful change since this time. */
  keysChangedSince(sinceMs: number): readonly string[] {
    const changes = this.#operations.filter(
      (each) => each.kind === 'change' && each.outcome === 'done' && each.invokedMs >= sinceMs,
    );
    return [...new Set(changes.map(({ key }) => key))];
  }

  /** Records a call that the caller has sent itself. */
  add(operation: RegisterOperation): void {
    this.#operations.push(operation);
  }

  /** Does a quorum read. Only 200 and 404 reveal the key's state, so other responses aren't recorded. */
  async read(node: DrillNode, key: string): Promise<void> {
    const invokedMs = this.nowMs;
    const reply = await send(node, `/v1/data/${key}?consistency=quorum`, {});
    if (typeof reply === 'string' || (reply.status !== 200 && reply.status !== 404)) return;
    const found = reply.status === 200 ? reply.text : undefined;
    this.#operations.push({ kind: 'read', key, node: node.id, invokedMs, completedMs: this.nowMs, found });
    if (found !== undefined) this.#rememberTag(key, found, reply);
  }

  put(node: DrillNode, key: string, ttlSeconds: number): Promise<RecordedOutcome> {
    return this.#change(node, key, { needs: 'whatever', isPlain: true, ttlSeconds });
  }

  create(node: DrillNode, key: string, ttlSeconds: number): Promise<RecordedOutcome> {
    return this.#change(node, key, { needs: 'nothing', headers: { 'If-None-Match': '*' }, ttlSeconds });
  }

  /** @param former the expected value. If omitted, any value is replaced */
  replace(node: DrillNode, key: string, ttlSeconds: number, former?: Tagged): Promise<RecordedOutcome> {
    return this.#change(node, key, { ...ifMatch(former), ttlSeconds });
  }

  /** @param former the expected value. If omitted, any value is deleted */
  delete(node: DrillNode, key: string, former?: Tagged): Promise<RecordedOutcome> {
    return this.#change(node, key, former === undefined ? { needs: 'anything' } : ifMatch(former));
  }

  async #change(
    node: DrillNode,
    key: string,
    { headers = {}, ttlSeconds, ...rules }: ChangeToRecord,
  ): Promise<RecordedOutcome> {
    const value = ttlSeconds === undefined ? undefined : `v${++this.#valuesWritten}`;
    const call = { key, node: node.id, invokedMs: this.nowMs, value, lifetimeMs: (ttlSeconds ?? 0) * 1000, ...rules };
    const query = rules.isPlain ? `ttl=${ttlSeconds}` : `ttl=${ttlSeconds}&hold=true`;
    const reply = await (value === undefined
      ? send(node, `/v1/data/${key}`, { method: 'DELETE', headers })
      : send(node, `/v1/data/${key}?${query}`, { method: 'PUT', headers, body: value }));
    if (reply === 'refused') return 'undone';
    if (reply === 'lost') {
      this.#operations.push({ kind: 'change', ...call, completedMs: undefined, outcome: 'unknown' });
      return 'unknown';
    }
    const outcome = outcomeOf(reply.status);
    const fence = rules.isPlain ? undefined : fenceOf(reply);
    const operation: RegisterChange = { kind: 'change', ...call, completedMs: this.nowMs, outcome, fence };
    this.#operations.push(operation);
    const tag = reply.headers.get('ETag');
    if (outcome === 'unmet' && tag !== null) this.#foundTags.set(operation, tag);
    if (outcome === 'done' && value !== undefined) this.#rememberTag(key, value, reply);
    return outcome;
  }

  #rememberTag(key: string, value: string, { headers }: ProcessAnswer): void {
    const tag = headers.get('ETag');
    if (tag === null) return;
    this.#valuesByTag.set(tag, value);
    this.#lastSeen.set(key, { value, tag });
  }
}

function ifMatch(former: Tagged | undefined): ChangeToRecord {
  return { needs: former ? { value: former.value } : 'anything', headers: { 'If-Match': former?.tag ?? '*' } };
}

function outcomeOf(status: number): RecordedOutcome {
  if (status === 200 || status === 201) return 'done';
  // 404 means that there was nothing to delete.
  if (status === 412 || status === 404) return 'unmet';
  return REJECTIONS.includes(status) ? 'undone' : 'unknown';
}

function fenceOf({ headers }: ProcessAnswer): number | undefined {
  const fence = headers.get('X-Fencing-Number');
  return fence === null ? undefined : Number(fence);
}

async function send(node: DrillNode, path: string, init: RequestInit): Promise<RecordedReply> {
  try {
    return await node.request(path, { ...init, signal: AbortSignal.timeout(TIMEOUT_MS) });
  } catch (error) {
    return (error as { cause?: { code?: unknown } }).cause?.code === 'ECONNREFUSED' ? 'refused' : 'lost';
  }
}
