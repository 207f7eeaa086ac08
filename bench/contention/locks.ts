// Locks in each system, and many clients that share one.
import { setTimeout as delay } from 'node:timers/promises';
import { eventually } from '../../scripts/lib/node-process.js';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import type { ClientSetup } from '../clients/orders.js';
import { connectRepram } from '../jobs/systems.js';
import type { Sample } from '../measurement.js';
import { SERVERS } from '../rivals/system.js';
import { etcdLocks, isEtcdLeader } from './etcd.js';

/** A connection to one server. */
export interface LockClient {
  /** Resolves with a function that releases the lock. */
  lock(name: string): Promise<() => Promise<unknown>>;
  /** Whether the server is the leader, or our first voter. */
  isLeader(): Promise<boolean>;
}

/** Ends the calls that a failed leader has lost. It doesn't lengthen a pause, because new calls keep starting. */
const RIVAL_TIMEOUT_MS = 2000;

async function repramLocks(port: number): Promise<LockClient> {
  const repram = await connectRepram([port], 0);
  const read = async <T>(path: string): Promise<T> =>
    (await (await fetch(`http://${LOOPBACK}:${port}/v1/${path}`)).json()) as T;
  return {
    async lock(name) {
      const claim = await repram.claim(name);
      return () => claim.release();
    },
    async isLeader() {
      const { node_id, voters } = await read<{ node_id: string; voters: { running: string[] } }>('topology');
      return voters.running.length === SERVERS && voters.running[0] === node_id;
    },
  };
}

/** NATS has no lock that waits, so each name must be new. */
async function natsLocks(port: number, replicas: number): Promise<LockClient> {
  const { connect, StorageType } = await import('nats');
  const connection = await connect({ servers: `${LOOPBACK}:${port}` });
  const open = () =>
    connection.jetstream({ timeout: RIVAL_TIMEOUT_MS }).views.kv('locks', { storage: StorageType.Memory, replicas });
  await eventually(async () => (await open()).put('probe', ''), 'NATS to elect its leaders', 60_000);
  const bucket = await open();
  return {
    async lock(name) {
      const previousSeq = await bucket.create(name, 'holder');
      return () => bucket.delete(name, { previousSeq });
    },
    isLeader: async () => (await bucket.status()).streamInfo.cluster?.leader === String(port),
  };
}

/** Clients are spread over the servers, in the order of `ports`. */
export async function connectLocks({ system, ports }: ClientSetup, count: number): Promise<readonly LockClient[]> {
  const clients: LockClient[] = [];
  while (clients.length < count) {
    const port = ports[clients.length % ports.length] as number;
    if (system === 'repram') clients.push(await repramLocks(port));
    else if (system === 'nats') clients.push(await natsLocks(port, ports.length));
    else clients.push({ lock: await etcdLocks(port, RIVAL_TIMEOUT_MS), isLeader: () => isEtcdLeader(port) });
  }
  return clients;
}

/** Counts only while the line is full: from when every client has had a turn until the first one leaves. */
export async function shareLock(clients: readonly LockClient[], holdMs: number, seconds: number): Promise<Sample> {
  const unserved = new Set(clients);
  // An unfair lock may never serve them all.
  let startMs = performance.now() + 60_000;
  let isHeld = false;
  const isOver = (): boolean => performance.now() >= startMs + 1000 * seconds;
  const isCounted = (): boolean => performance.now() >= startMs && !isOver();
  const turnsOf = async (client: LockClient): Promise<number> => {
    let turns = 0;
    while (!isOver()) {
      const release = await client.lock('shared');
      if (isHeld) throw new Error('two clients held the lock at once');
      isHeld = true;
      if (isCounted()) turns++;
      if (unserved.delete(client) && unserved.size === 0) startMs = Math.min(startMs, performance.now());
      if (holdMs > 0) await delay(holdMs);
      isHeld = false;
      await release();
    }
    return turns;
  };
  const turns = await Promise.all(clients.map(turnsOf));
  return {
    turns: turns.reduce((sum, count) => sum + count, 0) / seconds,
    fairness: Math.min(...turns) / Math.max(...turns),
  };
}
