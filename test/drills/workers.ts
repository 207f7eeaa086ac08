import { randomUUID } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { eventually } from '../../scripts/lib/node-process.js';
import type { DrillNode } from './nodes.js';

/** The lifetime of a claim on a task, in seconds. */
const CLAIM_S = 2;
/** The TTL of a task's "done" mark. Longer than the drill. */
const MARK_S = 3600;
/**
 * Request timeout, since a paused node accepts requests but never answers. After a timeout, the outcome of a write is
 * unknown.
 */
const ANSWER_MS = 1000;
const PAUSE_MS = 20;
/** A worker picks BATCH tasks at random from the next AHEAD open tasks, then refreshes its list. */
const BATCH = 20;
const AHEAD = 1000;
const MOST_WORK_MS = 20;
/** A worker stalls once in this many tasks. Its claim expires during the stall, but the worker doesn't notice. */
const STALL_EVERY = 500;
const STALL_MS = 1.5 * CLAIM_S * 1000;

const MARK = 'done-';
/** How long to wait for a quorum to become available. */
const QUORUM_MS = 60_000;

/** Returns the id of the attempt that finished a task, using a quorum read. */
export async function markOf(node: DrillNode, task: number): Promise<string | undefined> {
  let mark: string | undefined;
  const isKnown = async (): Promise<boolean> => {
    const { status, text } = await node.request(`/v1/data/${MARK}${task}?consistency=quorum`);
    mark = status === 200 ? text : undefined;
    return status === 200 || status === 404;
  };
  await eventually(isKnown, `${node.id} to return the mark of task ${task}`, QUORUM_MS);
  return mark;
}

/** A key that a worker believes it has written. Times come from `performance.now()`. */
interface Own {
  readonly tag: string;
  /** The fencing number from the write's response. Unknown if that response was lost. */
  readonly fence?: number;
  /** When the write was sent. Its TTL cannot have started earlier. */
  readonly askedMs: number;
}

interface Grant extends Own {
  isReleased: boolean;
}

/** What the workers believe, based only on the responses that they received. */
export class Beliefs {
  /** The attempts that finished each task. More than one is a bug. Bounded by the number of tasks. */
  readonly done = new Map<number, string[]>();
  /** Attempts that found their task already marked as done by another worker. At most one per expired claim. */
  readonly tooLate = new Set<string>();
  /** Violations: a task was granted while another worker held it, or its fencing number didn't increase. */
  readonly faults: string[] = [];
  /** The tasks whose mark a quorum read missed, although the mark was confirmed before the read began. */
  readonly missed: number[] = [];
  /** When each mark was confirmed, by `performance.now()`. */
  readonly markedMs: number[] = [];
  /** The latest grant of each task. */
  readonly #grants = new Map<number, Grant>();
  /** The latest known fencing number of each task. It may be from an earlier grant, if a response was lost. */
  readonly #fences = new Map<number, number>();

  granted(task: number, own: Own): Grant {
    const before = this.#grants.get(task);
    const grant = { ...own, isReleased: false };
    this.#grants.set(task, grant);
    if (before !== undefined && !before.isReleased && isHeld(before)) this.faults.push(`task ${task} has two holders`);
    if (own.fence === undefined) return grant;
    const fence = this.#fences.get(task) ?? 0;
    if (own.fence <= fence) this.faults.push(`task ${task}: fencing number ${own.fence} after ${fence}`);
    this.#fences.set(task, own.fence);
    return grant;
  }

  finished(task: number, attempt: string, isMarked: boolean): void {
    if (!isMarked) return void this.tooLate.add(attempt);
    this.done.set(task, [...(this.done.get(task) ?? []), attempt]);
    this.markedMs.push(performance.now());
  }
}

/** Returns true if the claim is certainly still valid. Its lifetime cannot have started before it was requested. */
function isHeld({ askedMs }: Own): boolean {
  return performance.now() < askedMs + CLAIM_S * 1000;
}

/**
 * Processes open tasks one at a time, without knowing about other workers. It claims a task, works on it, marks it as
 * done, and releases the claim. The mark is written only if none exists, so a task is marked only once. If a claim
 * expires, the work itself may be repeated.
 */
export class Worker {
  /** Aborts the worker's requests and stops it. */
  readonly kill: () => void;
  /** Resolves when no task is left, or when the worker is killed. */
  readonly ended: Promise<void>;
  readonly #nodes: readonly DrillNode[];
  readonly #tasks: number;
  readonly #beliefs: Beliefs;
  readonly #killed = new AbortController();
  /** The index of the node in use. Advances after each failure. */
  #at: number;

  constructor(number: number, nodes: readonly DrillNode[], tasks: number, beliefs: Beliefs) {
    this.#at = number;
    this.#nodes = nodes;
    this.#tasks = tasks;
    this.#beliefs = beliefs;
    this.kill = () => this.#killed.abort();
    this.ended = this.#work().catch((error: unknown) => {
      if (!this.#killed.signal.aborted) throw error;
    });
  }

  async #work(): Promise<void> {
    for (let left = await this.#left(); left.length > 0; left = await this.#left()) {
      const next = left.slice(0, AHEAD);
      for (let count = 0; count < BATCH && next.length > 0; count += 1) {
        const [task = 0] = next.splice(Math.floor(Math.random() * next.length), 1);
        await this.#do(task);
      }
    }
  }

  /** Returns the tasks that aren't marked as done. A node that has just restarted may still be missing some marks. */
  async #left(): Promise<readonly number[]> {
    for (;;) {
      const marks = await this.#node.keys(MARK).catch(() => undefined);
      this.#killed.signal.throwIfAborted();
      if (marks !== undefined) {
        const done = new Set(marks.map((key) => Number(key.slice(MARK.length))));
        return Array.from({ length: this.#tasks }, (_, task) => task).filter((task) => !done.has(task));
      }
      await this.#goOn();
    }
  }

  async #do(task: number): Promise<void> {
    const attempt = randomUUID();
    const key = `claim-${task}`;
    const own = await this.#create(key, attempt, CLAIM_S);
    // If the response came late, the claim may already have expired.
    if (own === undefined || !isHeld(own)) return;
    const grant = this.#beliefs.granted(task, own);
    const wasMarked = this.#beliefs.done.has(task);
    if ((await this.#read(MARK + task)) === undefined) {
      if (wasMarked) this.#beliefs.missed.push(task);
      const isStalled = Math.random() * STALL_EVERY < 1;
      await delay(isStalled ? STALL_MS : Math.random() * MOST_WORK_MS, undefined, { signal: this.#killed.signal });
      const mark = await this.#create(MARK + task, attempt, MARK_S);
      this.#beliefs.finished(task, attempt, mark !== undefined);
    }
    grant.isReleased = true;
    // The tag prevents releasing another worker's claim. If the delete fails, the claim expires anyway.
    await this.#ask(key, { method: 'DELETE', headers: { 'If-Match': own.tag } });
  }

  /** Creates a key, retrying until the outcome is certain. Returns `undefined` if another worker created it. */
  async #create(key: string, text: string, ttlSeconds: number): Promise<Own | undefined> {
    const firstMs = performance.now();
    for (let isLost = false; ; await this.#goOn()) {
      const askedMs = performance.now();
      const init = { method: 'PUT', headers: { 'If-None-Match': '*' }, body: text };
      const answer = await this.#ask(`${key}?ttl=${ttlSeconds}&hold=true`, init);
      if (answer?.status === 201) {
        return { tag: tagOf(answer), fence: Number(answer.headers.get('x-fencing-number')), askedMs };
      }
      if (answer?.status === 412) {
        // The existing value may be from our own earlier request, whose response was lost.
        const there = isLost ? await this.#read(key) : undefined;
        return there?.text === text ? { tag: tagOf(there), askedMs: firstMs } : undefined;
      }
      isLost ||= answer === undefined || answer.status === 504;
    }
  }

  /** Does a quorum read, retrying until it succeeds. */
  async #read(key: string): Promise<WorkerAnswer | undefined> {
    for (; ; await this.#goOn()) {
      const answer = await this.#ask(`${key}?consistency=quorum`);
      if (answer?.status === 200) return answer;
      if (answer?.status === 404) return undefined;
    }
  }

  get #node(): DrillNode {
    const node = this.#nodes[this.#at % this.#nodes.length];
    if (node === undefined) throw new RangeError('a worker needs a node');
    return node;
  }

  /** Returns `undefined` if there was no response. */
  async #ask(path: string, init: RequestInit = {}): Promise<WorkerAnswer | undefined> {
    const signal = AbortSignal.any([this.#killed.signal, AbortSignal.timeout(ANSWER_MS)]);
    const answer = await this.#node.request(`/v1/data/${path}`, { ...init, signal }).catch(() => undefined);
    this.#killed.signal.throwIfAborted();
    return answer;
  }

  async #goOn(): Promise<void> {
    this.#at += 1;
    await delay(PAUSE_MS, undefined, { signal: this.#killed.signal });
  }
}

type WorkerAnswer = Awaited<ReturnType<DrillNode['request']>>;

function tagOf({ headers }: WorkerAnswer): string {
  return headers.get('etag') ?? '';
}
