import { textOf } from '../../world/host.js';
import type { World } from '../../world/world.js';
import type { Seat } from '../cluster.js';
import { type Fleet, nodeOf } from './fleet.js';
import { PROMISES } from './promises.js';
import type { User } from './user.js';

const PREFIX = 'note/';
/** Long keys make large deletions, so that few calls are enough to keep the purges running. */
const LONG_KEY_BYTES = 1000;
const ABSENT = 'nothing';
/** A write that throws may still take effect for about a second. */
const AFTER_ERROR_MS = 2000;
/** Writes through different nodes are ordered only if they are about a millisecond apart. */
const BETWEEN_WRITES_MS = 10;

/** A value, or its absence, that a key has had or may have had. */
interface Content {
  /** When a confirmed write replaced it. Infinity if a quorum read may still return it. */
  untilMs: number;
  /** The promise that a later read breaks if it returns this. */
  breaks?: string;
  /** The client that got 202 for it. */
  readonly pendingFor?: object | undefined;
  /**
   * The node that took this write while it had no value for the key, as long as no other node is known to have the
   * write. To that node it is a new key, which must arrive, even if the others have deleted such a key meanwhile.
   * That holds only for a client with one URL. Any other client may have repeated the write elsewhere.
   */
  newTo?: Seat | undefined;
}

/** A key that gets one write at a time, so that its possible contents are known. */
export class Note {
  readonly name: string;
  readonly key: string;
  readonly contents = new Map<string, Content>([[ABSENT, { untilMs: Infinity }]]);
  isBusy = false;
  /** Random reads leave it alone, because a read may repair a stale copy. */
  isReserved = false;
  /** A note is reported only once. */
  isBroken = false;
  /** An offline write that must arrive once its node is connected. */
  awaited: { readonly value: string; readonly seat: Seat } | undefined;

  constructor(name: string, keyBytes: number) {
    this.name = name;
    this.key = `${PREFIX}${name}.`.padEnd(keyBytes, '.');
  }

  /** Whether the key may have had this content at or after the given time. */
  allows(value: string, sinceMs = Infinity): boolean {
    return (this.contents.get(value)?.untilMs ?? -1) >= sinceMs;
  }

  mayExist(sinceMs = Infinity): boolean {
    return [...this.contents.keys()].some((value) => value !== ABSENT && this.allows(value, sinceMs));
  }

  isStoredOn(seat: Seat): boolean {
    return this.storedOn(seat) !== ABSENT;
  }

  storedOn(seat: Seat): string {
    const entry = nodeOf(seat).core.store.get(this.key);
    return entry ? textOf(entry.bytes).trimEnd() : ABSENT;
  }
}

/** Makes the calls on notes, and checks every result against the writes so far. */
export class Notes {
  /** All notes of the run, including the deleted ones. */
  readonly all: Note[] = [];
  readonly #fleet: Fleet;
  readonly #world: World;
  /** When each node was last at rest. Its plain reads may be stale, but not older than that. */
  readonly #restedMs = new Map<Seat, number>();

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
    this.#world = fleet.world;
  }

  /** Returns a note that hasn't been written yet. */
  add(purpose: string, hasLongKey = false): Note {
    const note = new Note(`${purpose}-${this.all.length}`, hasLongKey ? LONG_KEY_BYTES : 0);
    this.all.push(note);
    return note;
  }

  /** Returns whether the write was confirmed, or `undefined` if the call threw. */
  put(user: User, note: Note, { bytes = 0, isLocal = false, mustArrive = false } = {}): Promise<boolean | undefined> {
    return this.#writing(note, async () => {
      const value = user.newValue();
      const { client } = user;
      const seat = user.onlySeat;
      const former = seat && note.storedOn(seat);
      const newTo = former === ABSENT || note.contents.get(former ?? '')?.newTo ? seat : undefined;
      note.contents.set(value, { untilMs: Infinity });
      const put = async () =>
        (await client.put(note.key, value.padEnd(bytes), isLocal ? { quorum: false } : {})).quorum;
      const { result } = await user.call(`put ${note.name} ${value}`, put);
      if (result) this.#confirm(note, value, PROMISES.kept);
      else note.contents.set(value, { untilMs: Infinity, newTo, pendingFor: result === false ? client : undefined });
      if (result === false && mustArrive && seat) note.awaited = { value, seat };
      return result;
    });
  }

  /** Returns whether the call deleted a value, or `undefined` if it threw. */
  delete(user: User, note: Note): Promise<boolean | undefined> {
    return this.#writing(note, async () => {
      const { client } = user;
      const former = note.contents.get(ABSENT) as Content;
      note.contents.set(ABSENT, { untilMs: Infinity });
      const { result } = await user.call(`delete ${note.name}`, () => client.delete(note.key));
      if (result === false && former.untilMs < Infinity)
        this.#broke(note, PROMISES.kept, `${user.name} finds nothing to delete`);
      if (result && !note.mayExist()) this.#broke(note, PROMISES.gone, `${user.name} deletes it once more`);
      if (result) this.#confirm(note, ABSENT, PROMISES.gone);
      if (result !== undefined) this.#endWritesOf(client, note);
      return result;
    });
  }

  #endWritesOf(client: object, { contents }: Note): void {
    for (const content of contents.values()) if (content.pendingFor === client) this.#end(content, PROMISES.order);
  }

  async #writing(note: Note, write: () => Promise<boolean | undefined>): Promise<boolean | undefined> {
    note.isBusy = true;
    for (const seat of this.#fleet.members) {
      const content = note.contents.get(note.storedOn(seat));
      if (content && content.newTo !== seat) content.newTo = undefined;
    }
    const result = await write();
    await this.#world.clock.sleep(result === undefined ? AFTER_ERROR_MS : BETWEEN_WRITES_MS);
    note.isBusy = false;
    return result;
  }

  #confirm(note: Note, confirmed: string, promise: string): void {
    for (const [value, content] of note.contents) {
      if (value === confirmed) continue;
      if (content.newTo === undefined) this.#end(content, promise);
      else if (confirmed === ABSENT) this.#world.count('deletions of a key that was new to an offline writer');
    }
  }

  #end(content: Content, promise: string): void {
    if (content.untilMs === Infinity) Object.assign(content, { untilMs: this.#world.elapsedMs, breaks: promise });
  }

  /** Returns what the read found, or `undefined` if it threw. */
  async readOnQuorum(user: User, note: Note): Promise<string | undefined> {
    const { result, startMs } = await this.#get(user, note, true);
    if (result !== undefined) this.#check(note, result, startMs, `a quorum read by ${user.name}`);
    return result;
  }

  /** Returns what the read found, or `undefined` if it threw. */
  async read(user: User, note: Note): Promise<string | undefined> {
    const sinceMs = this.#freshMs(user);
    const mayMiss = this.#mayMiss(user);
    const { result } = await this.#get(user, note, false);
    if (result === undefined || (result === ABSENT && (mayMiss || this.#mayMiss(user)))) return result;
    this.#check(note, result, sinceMs, `a plain read by ${user.name}`);
    return result;
  }

  /** The node has been online since the deletion, so it must not serve the value, even offline. */
  async expectDeleted(user: User, note: Note): Promise<void> {
    const [{ result = ABSENT }, { result: keys = [] }] = await Promise.all([
      this.#get(user, note, false),
      user.call(`keys ${note.name}`, async () => user.client.keys(note.key)),
    ]);
    if (result !== ABSENT) this.#broke(note, PROMISES.cache, `${user.name} reads ${result}`);
    if (keys.length > 0) this.#broke(note, PROMISES.cache, `${user.name} lists it`);
  }

  /** Returns false if the call threw. */
  async list(user: User): Promise<boolean> {
    const sinceMs = this.#freshMs(user);
    const mayMiss = this.#mayMiss(user);
    let keys = new Set<string>();
    const { hasFailed } = await user.call('keys', async () => {
      keys = new Set(await user.client.keys(PREFIX));
      return keys.size;
    });
    if (hasFailed) return false;
    const mayBePartial = mayMiss || this.#mayMiss(user) || user.isWarned;
    for (const note of this.all.filter(({ isBroken }) => !isBroken)) {
      if (keys.has(note.key)) this.#checkListed(note, sinceMs, user);
      else if (!mayBePartial && !note.allows(ABSENT, sinceMs))
        this.#world.violated(PROMISES.listing, `${user.name} lists ${keys.size} keys, but not ${note.name}`);
    }
    return true;
  }

  #checkListed(note: Note, sinceMs: number, user: User): void {
    if (note.mayExist(sinceMs)) return;
    const wasOwnWrite = [...note.contents.values()].some(({ breaks }) => breaks === PROMISES.order);
    this.#broke(note, wasOwnWrite ? PROMISES.order : PROMISES.gone, `${user.name} lists it`);
  }

  /** The notes for which a node's copy isn't what it should be at rest. A cache may lack any value. */
  wrongOn(seat: Seat): readonly Note[] {
    const isCache = nodeOf(seat).isTransient && nodeOf(seat).metrics.value('repram_tree_cache') === 1;
    return this.all.filter((note) => {
      const stored = note.storedOn(seat);
      if (note.isBroken || (isCache && stored === ABSENT)) return false;
      return !note.allows(stored) || (this.#isDue(note) && stored !== note.awaited?.value);
    });
  }

  /** Checks a node's answers once all writes have ended and spread. */
  async checkAtRest(user: User, sample: readonly Note[]): Promise<void> {
    const seat = user.onlySeat as Seat;
    this.#restedMs.set(seat, this.#world.elapsedMs);
    const answers: unknown[] = [];
    for (const note of new Set([...this.wrongOn(seat), ...sample])) {
      for (const found of [await this.readOnQuorum(user, note), await this.read(user, note)]) {
        answers.push(found);
        if (found !== undefined && this.#isDue(note) && found !== note.awaited?.value)
          this.#broke(note, PROMISES.arrives, `${user.name} reads ${found}, not ${note.awaited?.value}`);
      }
    }
    if (!(await this.list(user)) || answers.includes(undefined))
      this.#world.violated(PROMISES.service, `a read or listing on ${seat.id} throws`);
  }

  /** From now on, the offline writes that are due count as confirmed. Returns their notes. */
  confirmArrivals(): readonly Note[] {
    const arrived = this.all.filter((note) => this.#isDue(note));
    for (const note of arrived) {
      for (const content of note.contents.values()) content.newTo = undefined;
      this.#confirm(note, note.awaited?.value ?? '', PROMISES.kept);
      this.#world.count('offline writes that had to arrive');
      note.awaited = undefined;
    }
    return arrived;
  }

  #isDue({ awaited }: Note): boolean {
    return awaited !== undefined && !this.#fleet.isCutOff(awaited.seat);
  }

  #get(user: User, { key, name }: Note, quorum: boolean) {
    const get = async () => (await user.client.get(key, { quorum }))?.trimEnd() ?? ABSENT;
    return user.call(`${quorum ? 'quorum get' : 'get'} ${name}`, get);
  }

  #freshMs({ onlySeat }: User): number {
    const seats = onlySeat ? [onlySeat] : this.#fleet.members;
    return Math.min(...seats.map((seat) => this.#restedMs.get(seat) ?? 0));
  }

  /** A cut-off node answers plain reads from its copy, even if that copy is empty. */
  #mayMiss({ onlySeat }: User): boolean {
    const { blank } = this.#fleet;
    return onlySeat ? blank.has(onlySeat) : blank.size > 0;
  }

  #check(note: Note, found: string, sinceMs: number, reader: string): void {
    if (note.allows(found, sinceMs)) return;
    const { untilMs = 0, breaks = PROMISES.kept } = note.contents.get(found) ?? {};
    const promise = breaks === PROMISES.kept && !note.mayExist(sinceMs) ? PROMISES.gone : breaks;
    this.#broke(note, promise, `${reader} finds ${found}, which is outdated since ${(untilMs / 1000).toFixed(3)} s`);
  }

  #broke(note: Note, promise: string, detail: string): void {
    if (!note.isBroken) this.#world.violated(promise, `${note.name}: ${detail}`);
    note.isBroken = true;
  }
}
