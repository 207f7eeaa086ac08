import { dataPath, jsonOf, waitingMs } from '../arguments.js';
import type { Closers } from '../closing.js';
import type { Nodes } from '../connection/nodes.js';
import { randomHex } from '../secrets.js';
import { later, onAbort } from '../time.js';
import { type AskedTtl, askedTtl, lifetime } from '../ttls.js';
import type { Claim, ClaimOptions, Decided, DeleteOptions, Entry, ReplaceOptions } from '../types.js';
import { HeldLease, type Leased } from './held-lease.js';
import { Lease } from './lease.js';
import { knownOf, type Turn, type Turns } from './turns.js';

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

export const OTHERS_WAIT = 'others-wait';

/** The calls that claims are built from. */
export interface ClaimCalls {
  readonly closers: Closers;
  create(
    key: string,
    value: string,
    options: { readonly ttl: AskedTtl; readonly isInLine: boolean; readonly settleMs: number },
  ): Promise<Decided | typeof OTHERS_WAIT | undefined>;
  replace(
    key: string,
    value: string,
    options: { readonly ttl: number; readonly settleMs?: number } & ReplaceOptions,
  ): Promise<Decided | undefined>;
  delete(key: string, options: DeleteOptions): Promise<boolean>;
  /** A quorum read. Unlike `getEntry`, it doesn't fail if it can't decrypt the value, which is then someone else's. */
  readHolder(key: string, signal?: AbortSignal): Promise<Entry | undefined>;
}

export interface Caller {
  readonly name?: string | undefined;
  /** How long the caller has waited in earlier calls. */
  readonly waitedMs?: number;
}

/** A caller that is trying to acquire a claim. */
interface Claimant {
  readonly repram: ClaimCalls;
  readonly nodes: Nodes;
  readonly key: string;
  /** The TTL in seconds. */
  readonly ttl: number;
  /** Doesn't apply to renewals: a rejected renewal would lose the claim. */
  readonly exactTtl: boolean;
  /** How our value starts. It contains a random holder id, so we can recognize our own write if the response is lost. */
  readonly start: string;
  /** The value to write. It ends in the time of the attempt. */
  readonly text: string;
}

/** A claim that nothing renews yet. */
interface Acquired {
  readonly claimant: Claimant;
  readonly written: Decided;
  readonly lease: Lease;
}

export interface UnrenewedClaim extends Pick<Decided, 'version' | 'fence' | 'ttl'> {
  /** The claim's value, which a renewal must write again. */
  readonly text: string;
}

export async function claim(...call: Parameters<typeof acquire>): Promise<Claim | undefined> {
  const acquired = await acquire(...call);
  return acquired && hold(acquired);
}

export async function claimUnrenewed(...call: Parameters<typeof acquire>): Promise<UnrenewedClaim | undefined> {
  const acquired = await acquire(...call);
  if (acquired === undefined) return undefined;
  const { version, fence, ttl } = acquired.written;
  return { version, fence, ttl, text: acquired.claimant.text };
}

function hold({ claimant, written, lease }: Acquired): Claim {
  return new HeldLease(leasedBy(claimant), written, lease);
}

function acquire(
  repram: ClaimCalls,
  nodes: Nodes,
  turns: Turns,
  key: string,
  { ttl, exactTtl = true, wait, value, signal, name, waitedMs = 0 }: ClaimOptions & Caller,
): Promise<Acquired | undefined> {
  dataPath(key);
  const terms = ttl === undefined ? { ttl: CLAIM_TTL_S, exactTtl: false } : { ttl: lifetime(ttl), exactTtl };
  const start = startOf(value, name);
  let text: string | undefined;
  const attempt = async (isInLine: boolean): Promise<Turn<Acquired>> => {
    // After an error, we may hold the claim. Only the same text then gets past the other waiters.
    text ??= `${start},"since":${Date.now()}}`;
    const turn = await take({ repram, nodes, key, ...terms, start, text }, isInLine);
    text = undefined;
    return turn;
  };
  const endMs = performance.now() + waitingMs('wait', wait);
  signal?.throwIfAborted();
  const taking = turns.take(key, attempt, { endMs, signal, waitedMs }).catch(async (error: unknown) => {
    if (text !== undefined && signal?.aborted) await releaseIfOwn({ repram, key, start }).catch(() => undefined);
    throw error;
  });
  return unlessAborted(taking, signal);
}

/** Frees a claim that a failed attempt may have taken. */
async function releaseIfOwn(claimant: Pick<Claimant, 'repram' | 'key' | 'start'>): Promise<void> {
  const { repram, key } = claimant;
  const own = ownOf(claimant, await repram.readHolder(key));
  if (own !== undefined) await repram.delete(key, { etag: own });
}

function startOf(value: unknown, name: string | undefined): string {
  const told =
    value === undefined
      ? ''
      : `,"value":${jsonOf(value, 'the value of a claim must be a string or JSON-serializable')}`;
  return `{"holder":"${randomHex(16)}"${told}${name === undefined ? '' : `,"name":${JSON.stringify(name)}`}`;
}

/** Rejects when `signal` aborts. If the attempt in flight then acquires the claim anyway, releases the claim. */
function unlessAborted(
  taking: Promise<Acquired | undefined>,
  signal: AbortSignal | undefined,
): Promise<Acquired | undefined> {
  return new Promise((resolve, reject) => {
    let isGivenUp = false;
    const forget = onAbort(signal, () => {
      isGivenUp = true;
      const giveUp = () => reject(signal?.reason);
      // Release before rejecting, because the program may exit as soon as the call rejects.
      later(LEAVING_MS, giveUp);
      taking.then((taken) => taken && hold(taken).release()).then(giveUp, giveUp);
    });
    taking.finally(forget).then(
      (taken) => isGivenUp || resolve(taken),
      (error) => isGivenUp || reject(error),
    );
  });
}

/** Acquires the claim. If another client holds it, returns that holder instead. */
async function take(claimant: Claimant, isInLine: boolean): Promise<Turn<Acquired>> {
  const { repram, key, ttl, text } = claimant;
  const settleMs = Math.max(claimant.nodes.timeoutMs, MIN_SETTLING_MS);
  const endMs = performance.now() + settleMs;
  let own: Entry | undefined;
  for (let isMarked = isInLine; ; isMarked = false) {
    const lease = new Lease();
    const written = await (own === undefined
      ? repram.create(key, text, { ttl: askedTtl('ttl', ttl, claimant.exactTtl), isInLine: isMarked, settleMs })
      : repram.replace(key, text, { ttl, etag: own, settleMs }));
    if (written === OTHERS_WAIT) return {};
    if (written !== undefined && lease.age() < written.ttl * 1000) return { taken: { claimant, written, lease } };
    // The value may be ours after all: the answer came too late to trust, or a node without request ids rejected a repeat.
    const there = await repram.readHolder(key);
    // If the key held our own value and is now free, that value has simply expired.
    const hasExpired = (own ?? written) !== undefined && there === undefined && performance.now() < endMs;
    own = ownOf(claimant, there);
    if (own === undefined && !hasExpired) return heldBy(there);
  }
}

function heldBy(entry: Entry | undefined): Turn<Acquired> {
  return { holder: entry && knownOf(entry) };
}

function ownOf({ start }: Pick<Claimant, 'start'>, entry: Entry | undefined): Entry | undefined {
  return entry && new TextDecoder().decode(entry.bytes()).startsWith(start) ? entry : undefined;
}

function leasedBy(claimant: Claimant): Leased {
  const { repram, nodes, key, text, ttl } = claimant;
  return {
    key,
    texts: { subject: `the claim on '${key}'`, gone: 'it was overwritten or deleted' },
    nodes,
    closers: repram.closers,
    checkMs: CHECK_MS,
    renew: (etag, signal) => repram.replace(key, text, { ttl, etag, signal }),
    release: (etag, signal) => repram.delete(key, { etag, signal }),
    ownVersion: async (signal) => {
      const there = await repram.readHolder(key, signal);
      return ownOf(claimant, there)?.version;
    },
  };
}
