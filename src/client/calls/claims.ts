import { IF_ABSENT } from '../../contract/session-format.js';
import { dataPath, jsonOf, tagOf, waitingMs } from '../arguments.js';
import type { Closers } from '../closing.js';
import type { Nodes } from '../connection/nodes.js';
import { inDoubt } from '../doubt.js';
import { ReadEntry } from '../entry.js';
import { OutcomeUnknown } from '../errors.js';
import { whileMajority } from '../overrun.js';
import { randomId } from '../query.js';
import { unlessAborted, within } from '../time.js';
import { askedTtl, lifetime } from '../ttls.js';
import type { Claim, ClaimOptions, Decided, Entry } from '../types.js';
import type { ChangeCall, Changes } from './conditional.js';
import { HeldLease, type Leased } from './held-lease.js';
import { Lease } from './lease.js';
import { knownOf, type Turn, type Turns } from './turns.js';
import type { Values } from './values.js';
import { probeOf } from './wait.js';

/**
 * The default TTL is a trade-off. It lets two renewals fail, each with enough time to try another node. It is also how
 * long waiters are blocked if the holder dies.
 */
const CLAIM_TTL_S = 15;

/** Maximum time an aborted `claim()` call waits to release a claim it has just acquired, in milliseconds. */
const LEAVING_MS = 1000;

/** Even with a short timeout, a claim gets this long to settle an unknown outcome, which takes a second to report. */
const MIN_SETTLING_MS = 5000;

/** A holder notices a broken lock within this time. With the default TTL, the renewals are frequent enough. */
const CHECK_MS = 5000;

/** A version that no value has. */
const NO_VERSION = '"0-0"';

const OTHERS_WAIT = 'others-wait';

/** What claims need from their client. They skip its `WriteOrder`, so a renewal never waits behind other callers. */
export interface ClaimContext {
  readonly nodes: Nodes;
  readonly values: Values;
  readonly changes: Changes;
  readonly turns: Turns;
  readonly closers: Closers;
}

export interface Caller {
  readonly name?: string | undefined;
  /** How long the caller has waited in earlier calls. */
  readonly waitedMs?: number;
}

/** A claim that nothing renews yet. */
export interface Acquired {
  readonly written: Decided;
  /** Starts the renewals. */
  hold(): Claim;
}

/** One call that acquires a claim. */
export class Claimant {
  readonly #context: ClaimContext;
  readonly #key: string;
  readonly #options: ClaimOptions & Caller;
  /** In seconds. */
  readonly #ttl: number;
  readonly #waitMs: number;
  /** How our value starts. It contains a random holder id, so we can recognize our own write if the response is lost. */
  readonly #start: string;
  /** The value to write. It ends in the time of the attempt. */
  #text: string | undefined;
  /** Whether the key may have our value, although no attempt has returned the claim. */
  #mayHold = false;
  /** Whether a write may have taken the lock, and no read has ruled that out. A plain 412 only sets `#mayHold`. */
  #isInDoubt = false;

  constructor(context: ClaimContext, key: string, options: ClaimOptions & Caller) {
    dataPath(key);
    this.#context = context;
    this.#key = key;
    this.#options = options;
    this.#ttl = lifetime(options.ttl === undefined ? CLAIM_TTL_S : options.ttl);
    this.#start = startOf(options.value, options.name);
    this.#waitMs = waitingMs('wait', options.wait);
  }

  /** Rejects when the signal aborts, or if the nodes lack a majority after the wait. */
  acquire(): Promise<Acquired | undefined> {
    const doubt = `'${this.#key}' may or may not have been written`;
    const overrun = { waitMs: this.#waitMs, signal: this.#options.signal, doubt, probe: probeOf(this.#key) };
    return whileMajority(this.#context.nodes, overrun, (limited) => this.#acquire(limited)).catch((error: unknown) => {
      throw this.#isInDoubt && !overrun.signal?.aborted ? inDoubt(doubt, error) : error;
    });
  }

  /** Rejects when the signal aborts. If the attempt in flight then acquires the claim anyway, releases the claim. */
  async #acquire(signal: AbortSignal | undefined): Promise<Acquired | undefined> {
    signal?.throwIfAborted();
    const endMs = performance.now() + this.#waitMs;
    const { turns, closers } = this.#context;
    const { waitedMs = 0 } = this.#options;
    const taking = turns
      .take(this.#key, (isInLine) => this.#attempt(isInLine, signal), { endMs, signal, waitedMs })
      .finally(() => {
        const freeing = this.#mayHold && closers.cleanUp(this.#ttl * 1000, () => this.#free());
        return signal?.aborted && freeing;
      });
    try {
      return await unlessAborted(taking, signal);
    } catch (error) {
      const releasing = taking.then((taken) => taken?.hold().release());
      closers.trackCleanUp(releasing);
      // Release before rejecting, because the program may exit as soon as the call rejects. That needs a majority.
      if (error instanceof OutcomeUnknown) void closers.finish(releasing);
      else await within(LEAVING_MS, undefined, (limited) => unlessAborted(releasing, limited)).catch(() => undefined);
      throw error;
    }
  }

  async #attempt(isInLine: boolean, signal: AbortSignal | undefined): Promise<Turn<Acquired>> {
    // After an error, we may hold the claim. Only the same text then gets past the other waiters.
    this.#text ??= `${this.#start},"since":${Date.now()}}`;
    const turn = await this.#take(this.#text, isInLine, signal).catch((error: unknown) => {
      this.#isInDoubt ||= error instanceof OutcomeUnknown;
      this.#mayHold ||= this.#isInDoubt;
      throw error;
    });
    this.#text = undefined;
    return turn;
  }

  /** Acquires the claim. If another client holds it, returns that holder instead. */
  async #take(text: string, isInLine: boolean, lastTry: AbortSignal | undefined): Promise<Turn<Acquired>> {
    const settleMs = Math.max(this.#context.nodes.timeoutMs, MIN_SETTLING_MS);
    const endMs = performance.now() + settleMs;
    let own: string | undefined;
    for (let isMarked = isInLine; ; isMarked = false) {
      const lease = new Lease();
      const written = await (own === undefined
        ? this.#create(text, { isInLine: isMarked, settleMs, lastTry, isOptional: this.#waitMs > 0 })
        : this.#renew(text, { condition: tagOf(own), settleMs, lastTry }));
      if (written === OTHERS_WAIT) return {};
      const isTaken = written !== undefined && lease.age() < written.ttl * 1000;
      this.#mayHold = !isTaken;
      if (isTaken) return { taken: { written, hold: () => new HeldLease(this.#leased(text), written, lease) } };
      // The value may be ours after all: the answer came too late to trust, or a node without request ids rejected a repeat.
      const there = await this.#readHolder(lastTry);
      // If the key held our own value and is now free, that value has simply expired.
      const hasExpired = (own ?? written) !== undefined && there === undefined && performance.now() < endMs;
      own = this.#ownVersionIn(there);
      this.#mayHold = own !== undefined;
      this.#isInDoubt = this.#mayHold;
      if (own === undefined && !hasExpired) return { holder: there && knownOf(there) };
    }
  }

  async #create(text: string, marks: Partial<ChangeCall>): Promise<Decided | typeof OTHERS_WAIT | undefined> {
    const { values, changes } = this.#context;
    const key = this.#key;
    const { ttl: asked, exactTtl = true } = this.#options;
    const ttl = askedTtl('ttl', this.#ttl, exactTtl && asked !== undefined);
    const call = { key, body: await values.encode(key, text), ttl, condition: IF_ABSENT, isLock: true, ...marks };
    const answer = await changes.ask(call);
    this.#isInDoubt ||= answer.status !== 412 || answer.doubt !== undefined;
    // Any other 412 describes the value that is in the way.
    const doOthersWait = marks.isInLine && answer.status === 412 && !answer.facts.version;
    return doOthersWait ? OTHERS_WAIT : changes.resultOf(call, answer);
  }

  /** The TTL isn't exact, because a rejected renewal would lose the claim. */
  async #renew(text: string, terms: Omit<ChangeCall, 'key'>): Promise<Decided | undefined> {
    const { values, changes } = this.#context;
    const key = this.#key;
    const body = await values.encode(key, text);
    return changes.write({ key, body, ttl: this.#ttl, isRenewal: true, isLock: true, ...terms });
  }

  /** Unlike `getEntry`, this doesn't fail if it can't decrypt the value, which is then someone else's. */
  async #readHolder(signal?: AbortSignal): Promise<Entry | undefined> {
    const { values } = this.#context;
    const key = this.#key;
    const answer = await values.askOne('GET', key, { quorum: true, signal });
    return values.decode(key, answer).catch(() => new ReadEntry(key, answer));
  }

  #ownVersionIn(entry: Entry | undefined): string | undefined {
    return entry && new TextDecoder().decode(entry.bytes()).startsWith(this.#start) ? entry.version : undefined;
  }

  /** Frees a claim that a failed attempt may have taken. */
  #free(): Promise<void> {
    const { changes } = this.#context;
    const key = this.#key;
    return within(CHECK_MS, undefined, async (signal) => {
      // A read wouldn't show a write that only some voters have accepted. Any vote settles that write.
      await changes.delete({ key, condition: NO_VERSION, signal });
      const own = this.#ownVersionIn(await this.#readHolder(signal));
      if (own !== undefined) await changes.delete({ key, condition: tagOf(own), signal });
    });
  }

  #leased(text: string): Leased {
    const { nodes, changes, closers } = this.#context;
    const key = this.#key;
    return {
      key,
      texts: { subject: `the lock on '${key}'`, gone: 'it was overwritten or deleted' },
      nodes,
      closers,
      checkMs: CHECK_MS,
      renew: (version, signal) => this.#renew(text, { condition: tagOf(version), signal }),
      release: (version, signal) => changes.delete({ key, condition: tagOf(version), signal }),
      ownVersion: async (signal) => this.#ownVersionIn(await this.#readHolder(signal)),
    };
  }
}

function startOf(value: unknown, name: string | undefined): string {
  const told =
    value === undefined ? '' : `,"value":${jsonOf(value, 'the value of a lock must be a string or JSON-serializable')}`;
  return `{"holder":"${randomId().replaceAll('-', '')}"${told}${name === undefined ? '' : `,"name":${JSON.stringify(name)}`}`;
}
