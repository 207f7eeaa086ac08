import { SimDisk } from '../../world/node.js';
import { runInBursts } from '../../world/slowness.js';
import { reached, type Seat } from '../cluster.js';
import { finish } from '../programs/programs.js';
import { between, chance } from '../random.js';
import { CACHE_BYTES, type Firewall, isAlone, nodeOf } from './fleet.js';
import { deleteOwnWrite, missDeletions, offlineWork, prepare, type Stage } from './stories.js';

export type Role = 'member' | 'laptop' | 'cache';

export interface Failure {
  readonly name: string;
  readonly summary: string;
  /** The nodes that it can hit. All by default. */
  readonly roles?: readonly Role[];
  /** Lets the node fail for about `ms`. The node runs and is connected when this returns, but may not have recovered. */
  readonly strike: (stage: Stage, victim: Seat, ms: number) => Promise<void>;
}

const REFILL_MS = 500;
const REATTACH_MS = 75_000;

async function stop(stage: Stage, victim: Seat): Promise<void> {
  await missDeletions(stage, victim);
  stage.world[chance(stage.rng, 0.5) ? 'kill' : 'cutPower'](nodeOf(victim));
}

const crash: Failure['strike'] = async (stage, victim, ms) => {
  await stop(stage, victim);
  await stage.world.run(ms);
  stage.fleet.cluster.start(victim);
};

const crashLoop: Failure['strike'] = async (stage, victim, ms) => {
  const { world, rng } = stage;
  const upMs = between(rng, 200, 3000);
  const downMs = between(rng, 100, 2000);
  await crash(stage, victim, downMs);
  for (const endMs = world.elapsedMs + ms; world.elapsedMs < endMs; stage.fleet.cluster.start(victim)) {
    await world.run(upMs);
    world.kill(nodeOf(victim));
    await world.run(downMs);
  }
};

const wipe: Failure['strike'] = (stage, victim, ms) => {
  victim.disk = new SimDisk();
  return crash(stage, victim, ms);
};

const freeze: Failure['strike'] = async (stage, victim, ms) => {
  await missDeletions(stage, victim);
  stage.world.stall(nodeOf(victim), ms);
  await stage.world.run(ms);
};

const freezeLoop: Failure['strike'] = async (stage, victim, ms) => {
  const { world, rng } = stage;
  const runMs = between(rng, 100, 2000);
  const pauseMs = between(rng, 1000, 12_000);
  await missDeletions(stage, victim);
  const end = runInBursts(world, nodeOf(victim), runMs, () => pauseMs);
  await world.run(ms);
  end();
};

function cutOff(firewall: Firewall): Failure['strike'] {
  return async (stage, victim, ms) => {
    const { world, fleet, users, rng } = stage;
    const work = await offlineWork(stage, victim);
    await missDeletions(stage, victim);
    fleet.cut(victim, firewall);
    users.spawn(work());
    users.spawn(deleteOwnWrite(stage, victim));
    // The roaming users either still reach the node, or are on the far side of the cut too.
    const faults = chance(rng, 0.5) ? users.roaming.map(({ links }) => links.faults) : [];
    for (const each of faults)
      each.set(fleet.cluster.machine(victim), { direction: 'requests', delayMs: () => Infinity });
    await world.run(ms);
    for (const each of faults) each.clear();
    fleet.reconnect(victim);
  };
}

const wipeBehindFirewall: Failure['strike'] = async (stage, victim, ms) => {
  const { world, fleet, users } = stage;
  const work = await offlineWork(stage, victim);
  await stop(stage, victim);
  victim.disk = new SimDisk();
  fleet.cut(victim, 'refused');
  fleet.blank.add(victim);
  fleet.cluster.start(victim);
  users.spawn(world.clock.sleep(1000).then(work));
  await world.run(ms);
  fleet.reconnect(victim);
};

/** Something else takes the node's free room, as vote records can. On a member, it also takes what becomes free. */
const fillMemory: Failure['strike'] = async ({ world, fleet }, victim, ms) => {
  const { core, metrics, isTransient } = nodeOf(victim);
  const { store } = core;
  // A laptop evicts copies to make room, so it would end up with no room even for its own writes.
  const maxBytes = isTransient ? store.maxBytes - CACHE_BYTES / 2 : store.maxBytes;
  let taken = 0;
  fleet.isFull = true;
  for (const endMs = world.elapsedMs + ms; world.elapsedMs < endMs; await world.run(REFILL_MS)) {
    const bytes = Math.max(0, Math.min(store.maxBytes - metrics.value('repram_store_bytes'), maxBytes - taken));
    store.countBeside(bytes);
    taken += bytes;
  }
  store.countBeside(-taken);
};

const fillDisk: Failure['strike'] = async ({ world }, victim, ms) => {
  const disk = victim.disk as SimDisk;
  disk.fault = 'the disk is full';
  await world.run(ms);
  disk.fault = undefined;
};

/** The laptop misses a deletion, is online for some seconds, and goes offline again. */
const flap: Failure['strike'] = async (stage, victim, ms) => {
  const { world, fleet, users, rng } = stage;
  const { notes, roaming } = users;
  const goOffline = async (): Promise<void> => {
    fleet.cut(victim, chance(rng, 0.5) ? 'silent' : 'refused');
    await reached(world, 'the laptop notices that it is offline', () => isAlone(victim), REATTACH_MS);
  };
  const { revoked } = await prepare(stage, victim, 'revoked');
  revoked.isReserved = true;
  await goOffline();
  const deletion = notes.delete(roaming[1], revoked);
  await finish(world, deletion);
  await world.run(ms);
  fleet.reconnect(victim);
  await reached(world, 'the laptop reattaches', () => !isAlone(victim), REATTACH_MS);
  await world.run(between(rng, 5000, 10_000));
  await goOffline();
  const user = users.at(victim);
  if (await deletion) await finish(world, Promise.all([notes.expectDeleted(user, revoked), notes.list(user)]));
  revoked.isReserved = false;
  fleet.reconnect(victim);
};

/** These failures have only their own scenarios. They need minutes to matter, and most rounds of `one-failure` are short. */
export const LOOPS: readonly Failure[] = [
  { name: 'crash-loop', summary: 'crashes every few seconds', strike: crashLoop },
  { name: 'freeze-loop', summary: 'runs only for moments between freezes', strike: freezeLoop },
];

export const FAILURES: readonly Failure[] = [
  { name: 'crash', summary: 'crashes or loses power, and restarts', strike: crash },
  { name: 'freeze', summary: 'freezes', strike: freeze },
  { name: 'wipe', summary: 'crashes, and restarts with an empty disk', strike: wipe },
  { name: 'wipe-firewall', summary: 'restarts with an empty disk behind a firewall', strike: wipeBehindFirewall },
  { name: 'full-memory', summary: 'has no room for values', strike: fillMemory },
  { name: 'full-disk', summary: "can't write to its disk", strike: fillDisk },
  { name: 'cut-silent', summary: 'is cut off by a firewall that drops packets', strike: cutOff('silent') },
  { name: 'cut-refused', summary: 'is cut off by a firewall that refuses connections', strike: cutOff('refused') },
  { name: 'flap', summary: 'goes offline twice in a row', roles: ['laptop', 'cache'], strike: flap },
];
