// Calls that are timed to meet a failure at its worst moment. Random calls would rarely do that.
import type { Rng } from '../../../../src/ports/ports.js';
import type { World } from '../../world/world.js';
import type { Seat } from '../cluster.js';
import { finish } from '../programs/programs.js';
import { type Fleet, isAlone } from './fleet.js';
import type { Note } from './notes.js';
import type { Users } from './users.js';

export interface Stage {
  readonly world: World;
  readonly fleet: Fleet;
  readonly users: Users;
  readonly rng: Rng;
}

/** Enough for a write to reach the other nodes. */
const SENT_MS = 50;
const POLL_MS = 500;
/** A member needs about 15 s to find that all others are dead. */
const ALONE_MS = 25_000;
/** A default write would wait for the failure to end. */
const LOCAL = { isLocal: true };

/** Writes a note for each purpose, and waits until the node has read them all. */
export async function prepare<Purpose extends string>(
  { world, users }: Stage,
  seat: Seat,
  ...purposes: readonly Purpose[]
): Promise<Record<Purpose, Note>> {
  const { notes, roaming } = users;
  const write = async (purpose: Purpose): Promise<[Purpose, Note]> => {
    const note = notes.add(`${purpose}-${seat.id}`);
    await notes.put(roaming[1], note);
    await world.clock.sleep(SENT_MS);
    await notes.read(users.at(seat), note);
    return [purpose, note];
  };
  const written = Promise.all(purposes.map(write));
  await finish(world, written);
  return Object.fromEntries(await written) as Record<Purpose, Note>;
}

/**
 * The node sends a new key and an edit, but gets no answer. The others then delete both keys, and a third that the node
 * only has a copy of. The node must fail as soon as this returns.
 */
export async function missDeletions(stage: Stage, seat: Seat): Promise<void> {
  const { world, fleet, users } = stage;
  const { notes, roaming } = users;
  const { unansweredEdit, copy } = await prepare(stage, seat, 'unansweredEdit', 'copy');
  const hearAgain = fleet.deafen(seat);
  for (const note of [unansweredEdit, notes.add(`unansweredNew-${seat.id}`)])
    users.spawn(notes.put(users.at(seat), note, LOCAL).then(() => notes.delete(roaming[1], note)));
  await world.run(SENT_MS);
  hearAgain();
  users.spawn(world.clock.sleep(POLL_MS).then(() => notes.delete(roaming[1], copy)));
}

/**
 * Returns a story to run once the node is cut off. It edits some keys at once, and others when it knows that it is alone.
 * The others delete half of those keys afterwards.
 */
export async function offlineWork(stage: Stage, seat: Seat): Promise<() => Promise<unknown>> {
  const { world, fleet, users } = stage;
  const { notes, roaming } = users;
  const keys = await prepare(stage, seat, 'earlyEdit', 'earlyLogout', 'lateEdit', 'lateLogout');
  const write = (note: Note) => notes.put(users.at(seat), note, { ...LOCAL, mustArrive: true });
  const loseToLogout = async (note: Note): Promise<void> => {
    await notes.put(users.at(seat), note, LOCAL);
    await notes.delete(roaming[1], note);
  };
  const whenAlone = async (): Promise<unknown> => {
    const endMs = world.elapsedMs + ALONE_MS;
    do await world.clock.sleep(POLL_MS);
    while (fleet.isCutOff(seat) && !isAlone(seat) && world.elapsedMs < endMs);
    if (!fleet.isCutOff(seat)) return;
    const once = notes.add(`new-${seat.id}`);
    const twice = notes.add(`newTwice-${seat.id}`);
    const news = [write(once), write(twice).then(() => write(twice))];
    return Promise.all([...news, write(keys.lateEdit), loseToLogout(keys.lateLogout), notes.list(users.at(seat))]);
  };
  return () => Promise.all([write(keys.earlyEdit), loseToLogout(keys.earlyLogout), whenAlone()]);
}

/** A program is cut off with the node, and writes a new key. It reaches the majority first, and deletes that key. */
export async function deleteOwnWrite({ fleet, users }: Stage, seat: Seat): Promise<void> {
  const { notes, traveller } = users;
  const note = notes.add(`ownWrite-${seat.id}`);
  for (const other of fleet.members.filter((member) => member !== seat))
    traveller.links.faults.set(fleet.cluster.machine(other), { direction: 'requests', delayMs: () => Infinity });
  traveller.expectsSuccess = false;
  await notes.put(traveller, note, LOCAL);
  traveller.links.faults.clear();
  traveller.expectsSuccess = true;
  await notes.delete(traveller, note);
}
