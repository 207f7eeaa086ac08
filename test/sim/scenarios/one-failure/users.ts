import { type Rng, sample } from '../../../../src/ports/ports.js';
import type { World } from '../../world/world.js';
import type { Seat } from '../cluster.js';
import { counter } from '../programs/counters.js';
import { finish } from '../programs/programs.js';
import type { Subject } from '../programs/subject.js';
import { plainValue } from '../programs/values.js';
import { between, chance, pick } from '../random.js';
import { CACHE_BYTES, type Fleet } from './fleet.js';
import { type Note, Notes } from './notes.js';
import { PROMISES } from './promises.js';
import { User } from './user.js';
import { Lock, Tasks } from './work.js';

/** The users delete their oldest session once they have this many. */
const LIVE_SESSIONS = 6;
/** At this rate, the members purge about twice a minute. Without purges, they are full in under three minutes. */
const SESSION_MS = 1700;
const BALLAST_NOTES = 6;
/** The longest pause between the calls of a user, and between the victim's calls of one kind. */
const PAUSE_MS = { usual: 12_000, victim: 16_000 } as const;
/** Replicas get this long to become equal after all nodes have recovered. */
const SPREAD_MS = 45_000;
/** A task that no worker received is free again when its lease of 30 s has ended. */
const DRAIN_MS = 45_000;

type Action = (user: User) => Promise<unknown>;

/** One user beside each node, and two roaming users that know several nodes. They work in rounds, one per failure. */
export class Users {
  readonly notes: Notes;
  /** The first tries the victim first. The second starts with any member. */
  readonly roaming: readonly [User, User];
  /** Knows several nodes too, but makes only the calls of a story. */
  readonly traveller: User;
  readonly #fleet: Fleet;
  readonly #world: World;
  readonly #rng: Rng;
  readonly #local: ReadonlyMap<Seat, User>;
  readonly #lock = new Lock();
  readonly #tasks = new Tasks();
  /** The notes that anybody may overwrite or delete, oldest first. */
  readonly #sessions: Note[] = [];
  #subjects: readonly Subject[] = [];
  #work: Promise<unknown>[] = [];
  #rounds = 0;
  #isWorking = false;
  #ended = Promise.resolve();
  #end: (() => void) | undefined;

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
    this.#world = fleet.world;
    this.#rng = fleet.world.fork('users');
    this.notes = new Notes(fleet);
    this.#local = new Map(fleet.cluster.seats.map((seat) => [seat, new User(fleet, `p-${seat.id}`, seat)]));
    this.roaming = [new User(fleet, 'roamer1'), new User(fleet, 'roamer2')];
    this.traveller = new User(fleet, 'traveller');
    this.#reconnect(fleet.members[0] as Seat);
  }

  at(seat: Seat): User {
    return this.#local.get(seat) as User;
  }

  /** Writes values that stay for the whole run, and don't fit into the cache. */
  async writeBallast(): Promise<void> {
    const write = () =>
      this.notes.put(this.roaming[1], this.notes.add('ballast'), { bytes: CACHE_BYTES / BALLAST_NOTES });
    await finish(this.#world, Promise.all(Array.from({ length: BALLAST_NOTES }, write)));
  }

  /** Lets a story run beside the other calls. The round doesn't end before the story has. */
  spawn(work: Promise<unknown>): void {
    this.#work.push(work.catch((error) => this.#world.violated(PROMISES.errors, String(error?.stack))));
  }

  /** Lets the users overwrite and delete a note. */
  share(note: Note): void {
    this.#sessions.push(note);
  }

  start(victim: Seat): void {
    const round = ++this.#rounds;
    this.#subjects = [plainValue(`value${round}`), counter(`counter${round}`)];
    this.#isWorking = true;
    this.#ended = new Promise((resolve) => {
      this.#end = resolve;
    });
    this.#reconnect(victim);
    const actions = this.#actions();
    const [first, second] = this.roaming;
    // The lock is held and the counter has a value when the failure starts.
    this.spawn(this.#lock.hold(second, () => this.#sleep(between(this.#rng, 15_000, 40_000))));
    for (const { changes } of this.#subjects) this.spawn(Promise.resolve(changes[0]?.(second)));
    for (const user of [...this.#local.values(), first, second])
      this.#repeat(user, PAUSE_MS.usual, () => (pick(user.rng, actions) as Action)(user));
    // A call on the victim may hang until its timeout, which must not hold up the other kinds.
    for (const action of actions) this.#repeat(this.at(victim), PAUSE_MS.victim, action);
    this.spawn(this.#churn());
  }

  /** Waits for the last calls, and then checks the round's histories and every connected node. */
  async stop(): Promise<void> {
    const world = this.#world;
    const fleet = this.#fleet;
    const { notes } = this;
    this.#isWorking = false;
    this.#end?.();
    await finish(world, Promise.all(this.#work.splice(0)));
    await fleet.recover();
    // A cache may keep copies that it doesn't serve, so only its answers count.
    const replicas = fleet.connected.filter((seat) => seat !== fleet.cache);
    const endMs = world.elapsedMs + SPREAD_MS;
    do await world.run(1000);
    while (world.elapsedMs < endMs && replicas.some((seat) => notes.wrongOn(seat).length > 0));
    fleet.blank.clear();
    const awaited = notes.all.filter((note) => note.awaited);
    const check = (seat: Seat) => notes.checkAtRest(this.at(seat), [...awaited, ...sample(this.#rng, notes.all, 2)]);
    const reads = this.#subjects.map(({ read }) => read(this.roaming[1]));
    await finish(world, Promise.all([...fleet.connected.map(check), ...reads]));
    for (const note of notes.confirmArrivals()) if (chance(this.#rng, 0.7)) this.share(note);
    // An offline write may arrive after its logout has found nothing. Such sessions must not fill the members.
    const isLeft = (note: Note): boolean => note.name.startsWith('session') && !this.#sessions.includes(note);
    for (const note of notes.all.filter(isLeft)) if (note.isStoredOn(fleet.members[0] as Seat)) this.share(note);
    for (const { histories, invariant } of this.#subjects) for (const each of histories) each.check(world, invariant);
  }

  /** Runs the remaining tasks. */
  async drain(): Promise<void> {
    const world = this.#world;
    const tasks = this.#tasks;
    const endMs = world.elapsedMs + DRAIN_MS;
    const work = async (): Promise<void> => {
      do {
        while (world.elapsedMs < endMs && (await tasks.run(this.roaming[1], 0)));
        await world.clock.sleep(1000);
      } while (world.elapsedMs < endMs && tasks.unfinished.length > 0);
    };
    await finish(world, work());
    if (tasks.unfinished.length > 0) world.violated(PROMISES.tasksKept, `nobody has finished ${tasks.unfinished}`);
  }

  #reconnect(victim: Seat): void {
    for (const user of [...this.#local.values(), ...this.roaming, this.traveller]) {
      void user.client.close();
      user.reconnect(user === this.roaming[1] ? (pick(this.#rng, this.#fleet.members) as Seat) : victim);
    }
  }

  #actions(): readonly Action[] {
    const { notes } = this;
    return [
      (user) => this.#write(user),
      (user) => this.#logOut(user),
      (user) => notes.readOnQuorum(user, this.#noteToRead(user)),
      (user) => (chance(user.rng, 0.25) ? notes.list(user) : notes.read(user, this.#noteToRead(user))),
      (user) => this.#lock.hold(user, () => user.pause(3000)),
      (user) => (chance(user.rng, 0.35) ? this.#tasks.add(user) : this.#tasks.run(user, 2000)),
      ...this.#subjects.map(
        ({ read, changes }): Action =>
          async (user) =>
            (chance(user.rng, 0.3) ? read : pick(user.rng, changes))?.(user),
      ),
    ];
  }

  #repeat(user: User, maxPauseMs: number, action: Action): void {
    const { sleeper } = this.#fleet;
    const loop = async (): Promise<void> => {
      while (await this.#sleep(between(user.rng, 0, maxPauseMs))) {
        // The programs on a laptop sleep with it.
        if (user.onlySeat !== sleeper || !sleeper.node?.process.isStalled) await action(user);
      }
    };
    this.spawn(loop());
  }

  /** Returns false as soon as the round is over. */
  async #sleep(ms: number): Promise<boolean> {
    if (this.#isWorking) await Promise.race([this.#world.clock.sleep(ms), this.#ended]);
    return this.#isWorking;
  }

  /** Keeps the purges running. Only the roaming users' sessions have long keys. */
  async #churn(): Promise<void> {
    while (await this.#sleep(SESSION_MS)) {
      const user = pick(this.#rng, this.roaming) as User;
      await this.#logIn(user);
      while (this.#sessions.length > LIVE_SESSIONS && (await this.#logOut(user)));
    }
  }

  async #logIn(user: User): Promise<void> {
    const note = this.notes.add('session', user.onlySeat === undefined);
    await this.notes.put(user, note);
    this.share(note);
  }

  /** Returns false if nothing was done. */
  async #logOut(user: User): Promise<boolean> {
    const at = this.#sessions.findIndex(({ isBusy }) => !isBusy);
    const [note] = at < 0 ? [] : this.#sessions.splice(at, 1);
    if (note === undefined) return false;
    const hasThrown = (await this.notes.delete(user, note)) === undefined;
    if (hasThrown) this.share(note);
    return !hasThrown;
  }

  #write(user: User): Promise<unknown> {
    const idle = this.#sessions.filter(({ isBusy }) => !isBusy);
    const note = chance(user.rng, 0.7) ? pick(user.rng, idle) : undefined;
    return note ? this.notes.put(user, note) : this.#logIn(user);
  }

  /** Prefers a note whose copy on the user's node is wrong. */
  #noteToRead(user: User): Note {
    const { rng, onlySeat } = user;
    const { all } = this.notes;
    const seat = onlySeat ?? (pick(rng, this.#fleet.members) as Seat);
    const preferred = chance(rng, 0.5) ? this.notes.wrongOn(seat) : this.#sessions;
    const note = pick(rng, preferred) ?? (pick(rng, all) as Note);
    return note.isReserved ? this.#noteToRead(user) : note;
  }
}
