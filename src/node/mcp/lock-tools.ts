import { createHash, randomUUID } from 'node:crypto';
import { z } from 'zod';
import { BadUsage, ClientError, NotReadable, withCode } from '../../client/errors.js';
import type { Decided, Entry } from '../../client/index.js';
import {
  DEFAULT_LEASE_S,
  EXACT_TTL,
  expiresAt,
  MAX_TAKE_WAIT_S,
  seconds,
  type Tool,
  type ToolContext,
  tool,
  ttlWarning,
} from './tool.js';

/** A random id. While the agent waits, the time of its arrival follows, so that no node has to remember its place. */
const LOCK_ID = /^([\w-]{16,64})(?:\.(\d{13}))?$/;

const MAX_ATTEMPTS = 5;

const NOT_HELD = 'you do not hold this lock: it has expired or was unlocked';

interface Lock {
  readonly key: string;
  readonly id: string;
  /** The value of the claim. It is a hash, so that an agent that reads the key can't mistake it for its own id. */
  readonly mark: string;
  readonly sinceMs: number;
}

interface Terms {
  readonly ttl: number;
  readonly exactTtl: boolean | undefined;
}

function lockOf(key: string, lockId: string = randomUUID()): Lock {
  const [, id, since] = LOCK_ID.exec(lockId) ?? [];
  if (id === undefined) throw new BadUsage('lock_id must come from repram_lock. Leave it empty in your first call');
  const mark = `agent ${createHash('sha256').update(id).digest('hex').slice(0, 32)}`;
  return { key, id, mark, sinceMs: Math.min(Number(since ?? Date.now()), Date.now()) };
}

async function ownEntry({ key, mark }: Lock, { notes, signal }: ToolContext): Promise<Entry | undefined> {
  try {
    const entry = await notes.getEntry(key, { quorum: true, signal });
    return entry && Buffer.from(entry.bytes()).includes(`"value":"${mark}"}`) ? entry : undefined;
  } catch (error) {
    if (error instanceof NotReadable) return undefined;
    throw error;
  }
}

/** Changes the lock only if the agent holds it. Tries again if another call of the agent has renewed it meanwhile. */
async function changeOwn<T>(
  lock: Lock,
  context: ToolContext,
  change: (own: Entry) => Promise<T>,
): Promise<T | undefined> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    const own = await ownEntry(lock, context);
    const changed = own && (await change(own));
    if (own === undefined || changed) return changed;
  }
  throw withCode(
    new ClientError('other calls with this lock_id keep changing the lock: call the tool again'),
    'timed_out',
  );
}

function renew(lock: Lock, terms: Terms, context: ToolContext): Promise<Decided | undefined> {
  const { notes, signal } = context;
  return changeOwn(lock, context, (etag) => notes.replace(lock.key, etag.bytes(), { ...terms, etag, signal }));
}

function expiryOf(asked: number, ttl: number): Readonly<Record<string, unknown>> {
  return { ttl_seconds: ttl, expires_at: expiresAt(ttl), ...ttlWarning('The lock', asked, ttl) };
}

const HELD = { key: z.string(), lock_id: z.string() };
const TERMS = { ttl_seconds: seconds(`0 means ${DEFAULT_LEASE_S}.`), exact_ttl: EXACT_TTL };

const takeLock = tool(
  'advances',
  'Wait in line for a lock. Renew or unlock it before it expires.',
  {
    key: z.string(),
    lock_id: z.string().optional().describe('Empty at first.'),
    timeout_seconds: seconds(`At most ${MAX_TAKE_WAIT_S}. 0 tries once.`),
    ...TERMS,
  },
  async ({ key, lock_id, timeout_seconds, ttl_seconds, exact_ttl }, { notes, signal: cancelled, abandoned }) => {
    const lock = lockOf(key, lock_id);
    const terms = { ttl: Math.ceil(ttl_seconds) || DEFAULT_LEASE_S, exactTtl: exact_ttl };
    const wait = Math.min(timeout_seconds, MAX_TAKE_WAIT_S);
    const signal = wait > 0 && abandoned ? AbortSignal.any([cancelled, abandoned]) : cancelled;
    // An earlier call with this id may get the lock before this call waits, or while it does.
    const resume = async (): Promise<Decided | undefined> =>
      lock_id === undefined ? undefined : renew(lock, terms, { notes, signal });
    const held =
      (await resume()) ??
      (await notes.claimUnrenewed(
        key,
        { ...terms, wait, value: lock.mark, signal },
        Math.max(0, Date.now() - lock.sinceMs),
      )) ??
      (await resume());
    if (held !== undefined)
      return { locked: true, lock_id: lock.id, fence: held.fence, ...expiryOf(terms.ttl, held.ttl) };
    return {
      locked: false,
      lock_id: `${lock.id}.${lock.sinceMs}`,
      reason: `the lock is still taken after ${wait} s. To keep your place, call again with this lock_id and timeout_seconds`,
    };
  },
);

/** A lock is a claim that the agent renews itself. The tools keep no state, so each call may go to another node. */
export const LOCK_TOOLS: Readonly<Record<string, Tool>> = {
  repram_lock: { ...takeLock, endsAtShutdown: true },
  repram_renew_lock: tool(
    'advances',
    "Restart your lock's TTL.",
    { ...HELD, ...TERMS },
    async ({ key, lock_id, ttl_seconds, exact_ttl: exactTtl }, context) => {
      const ttl = Math.ceil(ttl_seconds) || DEFAULT_LEASE_S;
      const held = await renew(lockOf(key, lock_id), { ttl, exactTtl }, context);
      return held
        ? { renewed: true, ...expiryOf(ttl, held.ttl) }
        : { renewed: false, reason: `${NOT_HELD}. Stop the work that it protects` };
    },
  ),
  repram_unlock: tool('advances', 'Release your lock.', HELD, async ({ key, lock_id }, context) => {
    const { notes, signal } = context;
    const unlocked = await changeOwn(lockOf(key, lock_id), context, (etag) => notes.delete(key, { etag, signal }));
    return unlocked ? { unlocked } : { unlocked: false, reason: NOT_HELD };
  }),
};
