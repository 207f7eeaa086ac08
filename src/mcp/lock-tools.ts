import { z } from 'zod';
import { claimIn, holdingOf, valueText, withNewHolder } from '../client/claim-text.js';
import { ClientError, NotReadable, withCode } from '../client/errors.js';
import type { Decided, Entry, LockInfo, Tag } from '../client/index.js';
import { isEncrypted } from '../contract/http-api.js';
import { MAX_HOLD_S } from '../wire/conditional-change.js';
import { claimValueOf, isHeldBy, isOfSession, lockerOf, waiterOf } from './lock-ids.js';
import { MAX_SHOWN_BYTES } from './many-values.js';
import { fitting } from './parts.js';
import {
  DEFAULT_LEASE_S,
  expiresAt,
  leaseOf,
  MAX_TAKE_WAIT_S,
  seconds,
  type TimeLeft,
  type Tool,
  type ToolContext,
  timeLeft,
  tool,
} from './tool.js';

const MAX_ATTEMPTS = 5;

const NOT_HELD = 'you do not hold this lock: it has expired or was unlocked, or repram_lock returned another lock_id';

const OWN_KEY = 'A lock needs its own key, such as this key plus ".lock"';

const OWN_LOCK =
  'this session already holds the lock. If you took it, go on with the lock_id of the call that returned "locked": true';

type Held = Pick<Decided, 'fence' | 'ttl' | 'version'>;

type Terms = ReturnType<typeof leaseOf>;

interface Refusal extends TimeLeft {
  readonly reason: string;
  readonly holder?: string | undefined;
  readonly held_by_this_session?: true;
}

/** Explains a failed call. Its reason is `usual`, unless the key holds a note or this session's claim. */
async function explainFailure(key: string, usual: string, context: ToolContext): Promise<Refusal> {
  const { notes, signal, session } = context;
  const unreadable = `${usual}. You cannot decrypt the key's value, so it may be a note instead of a lock`;
  try {
    const entry = await notes.getEntry(key, { quorum: true, signal });
    const claim = entry && claimIn(entry);
    const left = { remaining_ttl_seconds: entry?.expiresIn ?? 0 };
    if (claim && isOfSession(claim.value, session))
      return { held_by_this_session: true, reason: `${OWN_LOCK}. Otherwise ${usual}`, ...left };
    if (entry === undefined || claim) return { reason: usual, holder: holdingOf(claim).holder, ...left };
    if (isEncrypted(entry.bytes())) return { reason: unreadable, ...left };
    const note = `this key holds a note, not a lock, for another ${entry.expiresIn} s`;
    return { reason: `${note}. ${OWN_KEY}. Keep this key only if a program locks it with notes`, ...left };
  } catch (error) {
    // The outcome is already known, and a waiting agent needs it to keep its place.
    return error instanceof NotReadable ? { reason: unreadable, ...(await timeLeft(key, context)) } : { reason: usual };
  }
}

async function ownEntry(key: string, id: string, { notes, signal }: ToolContext): Promise<Entry | undefined> {
  try {
    const entry = await notes.getEntry(key, { quorum: true, signal });
    return entry && isHeldBy(claimIn(entry)?.value, id) ? entry : undefined;
  } catch (error) {
    if (error instanceof NotReadable) return undefined;
    throw error;
  }
}

/** Changes the lock only if the agent holds it. Tries again if another call of the agent has renewed it meanwhile. */
async function changeOwn<T>(
  key: string,
  id: string,
  context: ToolContext,
  change: (own: Entry) => Promise<T>,
): Promise<T | undefined> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    const own = await ownEntry(key, id, context);
    const changed = own && (await change(own));
    if (own === undefined || changed) return changed;
  }
  throw withCode(
    new ClientError('other calls with this lock_id keep changing the lock: call the tool again'),
    'timed_out',
  );
}

function renew(key: string, id: string, terms: Terms, context: ToolContext): Promise<Held | undefined> {
  const { notes, signal } = context;
  // A failed call may have taken this lock, and may still be trying to free it. It frees only its own holder id.
  const replace = (etag: Entry) => notes.replaceLock(key, withNewHolder(etag.text()), { ...terms, etag, signal });
  return changeOwn(key, id, context, replace);
}

function grantOf({ ttl, version }: Held, { lock }: ToolContext): Readonly<Record<string, unknown>> {
  if (lock !== undefined) lock.version = version;
  return { ttl_seconds: ttl, expires_at: expiresAt(ttl) };
}

const HELD = { key: z.string(), lock_id: z.string() };
const TERMS = { ttl_seconds: seconds(`At most ${MAX_HOLD_S}. 0 means ${DEFAULT_LEASE_S}.`) };

const takeLock = tool(
  'advances',
  'Wait in line for a lock. Renew or unlock it before it expires.',
  {
    key: z.string().describe("Not a note's key: for plan, lock plan.lock."),
    lock_id: z.string().optional().describe('Empty at first, then the last one returned.'),
    timeout_seconds: seconds(`At most ${MAX_TAKE_WAIT_S}. 0 tries once.`),
    ...TERMS,
  },
  async ({ key, lock_id, timeout_seconds, ttl_seconds }, context) => {
    const { notes, signal: cancelled, abandoned, session, agent } = context;
    const earlier = lock_id === undefined ? undefined : lockerOf(lock_id);
    const terms = leaseOf(ttl_seconds);
    const wait = Math.min(timeout_seconds, MAX_TAKE_WAIT_S);
    const signal = wait > 0 && abandoned ? AbortSignal.any([cancelled, abandoned]) : cancelled;
    const { id, sinceMs } = waiterOf(earlier);
    const granted = (held: Held | undefined, id: string) =>
      held && { locked: true, lock_id: id, fence: held.fence, ...grantOf(held, context) };
    // An earlier call with this id may get the lock before this call waits, or while it does.
    const resume = async () => earlier && granted(await renew(key, earlier.id, terms, { notes, signal }), earlier.id);
    const options = { ...terms, wait, value: claimValueOf(id, session), signal };
    const acquire = async () => {
      const waitedMs = Math.max(0, Date.now() - sinceMs);
      return granted(await notes.claimUnrenewed(key, options, { name: agent, waitedMs }), id);
    };
    const answer = (await resume()) ?? (await acquire()) ?? (await resume());
    if (answer !== undefined) return answer;
    // A note doesn't end the wait early, because programs also use `create` with any value as a lock.
    const taken = `the lock is still taken after ${wait} s. To keep your place, call again with this lock_id and timeout_seconds`;
    return {
      locked: false,
      lock_id: `${id}.${sinceMs}`,
      ...(await explainFailure(key, taken, { notes, signal, session })),
    };
  },
);

const listLocks = tool(
  'reads',
  'List locks and their holders.',
  { prefix: z.string().default(''), cursor: z.string().optional().describe('next_cursor from the previous page.') },
  async ({ prefix, cursor }, { notes, signal }) => {
    const { shown: locks, hasMore } = await fitting(notes.locks(prefix, { after: cursor, signal }), shownLock);
    return { locks, ...(hasMore && { more: true, next_cursor: locks.at(-1)?.key }) };
  },
);

function shownLock({ key, holder, value, heldSince, expiresIn, waiting, readable }: LockInfo) {
  const text = valueText(value);
  const isLarge = Buffer.byteLength(text ?? '') > MAX_SHOWN_BYTES;
  const content = readable && !isLarge ? { value: text } : { value_omitted: readable ? 'too_large' : 'cannot_decrypt' };
  return { key, holder, ...content, held_since: heldSince, remaining_ttl_seconds: expiresIn, waiting };
}

/** A lock is a claim that the agent renews itself. The tools keep no state, so each call may go to another node. */
export const LOCK_TOOLS: Readonly<Record<string, Tool>> = {
  repram_lock: { ...takeLock, endsAtShutdown: true },
  repram_renew_lock: tool(
    'advances',
    "Restart your lock's TTL.",
    { ...HELD, ...TERMS },
    async ({ key, lock_id, ttl_seconds }, context) => {
      const held = await renew(key, lockerOf(lock_id).id, leaseOf(ttl_seconds), context);
      if (held) return { renewed: true, ...grantOf(held, context) };
      const refusal = await explainFailure(key, NOT_HELD, context);
      return { renewed: false, ...refusal, reason: `${refusal.reason}. Stop the work that your lock protected` };
    },
  ),
  repram_unlock: tool('advances', 'Release your lock.', HELD, async ({ key, lock_id }, context) => {
    const { notes, signal, lock } = context;
    const { id } = lockerOf(lock_id);
    const unlock = (etag: Tag) => notes.delete(key, { etag, signal });
    const unlocked = (lock?.version && (await unlock(lock.version))) || (await changeOwn(key, id, context, unlock));
    return unlocked ? { unlocked } : { unlocked: false, ...(await explainFailure(key, NOT_HELD, context)) };
  }),
  repram_list_locks: listLocks,
};
