import type { ReadOptions } from '../../../../src/client/types.js';
import { type Rng, shuffled } from '../../../../src/ports/ports.js';
import { INVARIANTS } from '../../oracle/invariant.js';
import type { World } from '../../world/world.js';
import { failingCalls } from '../advice/calls.js';
import { describeNodes } from '../advice/check-up.js';
import type { Seat } from '../cluster.js';
import { lock } from '../programs/claims.js';
import { counter } from '../programs/counters.js';
import { timed } from '../programs/history.js';
import { Program } from '../programs/program.js';
import { finish } from '../programs/programs.js';
import { session } from '../programs/sessions.js';
import { type Subject, TTL_S } from '../programs/subject.js';
import { queue } from '../programs/tasks.js';
import { conditionalValue, plainValue } from '../programs/values.js';
import { chance, pick } from '../random.js';
import { MAX_SMALL_BYTES, type UnequalNodes, without } from './nodes.js';

const KINDS = [plainValue, conditionalValue, conditionalValue, lock, session, session, session];
const JOB_KINDS = [counter, counter, counter, counter, queue];

/** The sizes of the notes that fill the small nodes. The short ones take the room that the long ones leave. */
const BALLAST_BYTES = [MAX_SMALL_BYTES / 10, 500, 1].flatMap((bytes) => Array<number>(12).fill(bytes));
/** A plain read may miss a value until it has spread. */
const SPREAD_MS = 3000;
/** Each visit reads this many notes. */
const NOTES_READ = 3;
/** Current reads, and reads of the node's own copy. */
const READS: readonly ReadOptions[] = [{}, { quorum: false }];
/** The time that the nodes get to notice a failure and to replace voters. */
const SERVES_WITHIN_MS = 60_000;
const RETRY_MS = 5000;

function subjectsOf(kinds: readonly ((key: string) => Subject)[]): readonly Subject[] {
  return kinds.map((kind, index) => kind(`${kind.name}${index}`));
}

/** Programs that use the JavaScript client through one node each, and record what they see. */
export class Users {
  readonly #world: World;
  readonly #nodes: UnequalNodes;
  readonly #rng: Rng;
  readonly #programs: ReadonlyMap<Seat, Program>;
  readonly #subjects = [...subjectsOf(KINDS), ...subjectsOf(JOB_KINDS)];
  /** The keys of confirmed values that nobody changes. */
  readonly #notes: string[] = [];
  /** The first violation of each invariant. The run goes on, so that it can report the gravest. */
  readonly #findings = new Map<string, string>();

  constructor(nodes: UnequalNodes) {
    const { cluster } = nodes;
    this.#world = cluster.world;
    this.#nodes = nodes;
    this.#rng = cluster.world.fork('users');
    this.#programs = new Map(cluster.seats.map((seat) => [seat, new Program(cluster, `p-${seat.id}`)]));
  }

  async writeNotes(sizes: readonly number[]): Promise<void> {
    const seat = pick(this.#rng, this.#nodes.ordinary) as Seat;
    const program = this.#connectedTo(seat);
    const write = async (bytes: number): Promise<void> => {
      const key = `note/${program.newValue()}`;
      const put = () => program.client.put(key, 'x'.repeat(bytes), { ttl: TTL_S });
      if ((await timed(program, `put ${key}`, put)).result?.quorum) this.#notes.push(key);
    };
    await finish(this.#world, Promise.all(sizes.map(write)));
    await this.#world.run(SPREAD_MS);
  }

  fillSmallNodes(): Promise<void> {
    return this.writeNotes(BALLAST_BYTES);
  }

  /** Creates every value, session, counter and task, through an ordinary node. */
  createAll(): Promise<void> {
    const program = this.#connectedTo(pick(this.#rng, this.#nodes.ordinary) as Seat);
    return finish(this.#world, Promise.all(this.#subjects.map(({ changes }) => changes[0]?.(program))));
  }

  /** Calls every running node, all at once. Most keys are left alone, so that the voters forget their registers. */
  visit(): Promise<void> {
    const subjects = this.#subjects.filter(() => chance(this.#rng, 0.3));
    return this.#onEveryNode(async (program, seat) => {
      const use = async ({ read, changes }: Subject): Promise<void> => {
        await program.pause(1000);
        await (this.#grantsFullTtl(seat) && chance(program.rng, 0.7) ? pick(program.rng, changes) : read)?.(program);
      };
      await Promise.all([...subjects.map(use), ...READS.map((how) => this.#readNotes(program, seat, how))]);
    });
  }

  /**
   * A node with a lower limit rightly grants less time than the model expects. So may a node that attaches to it, even
   * while the call is running.
   */
  #grantsFullTtl(seat: Seat): boolean {
    const mayAttach = seat.node?.isTransient || seat.config.inbound === 'auto';
    const deciding = mayAttach ? [seat, ...this.#nodes.members] : [seat];
    return !deciding.some((each) => this.#nodes.has(each, 'TTL'));
  }

  /** The calls overlap, because on an isolated node each current read takes the client's whole timeout. */
  async #readNotes(program: Program, seat: Seat, how: ReadOptions): Promise<void> {
    const read = async (key: string): Promise<void> => {
      const has = async () => (await program.client.get(key, how)) !== undefined;
      if ((await timed(program, `has ${key}`, has)).result !== false) return;
      const when = seat.node?.isReady ? '' : ' before it is ready';
      this.#found(INVARIANTS.absence, `${this.#nodes.describe(seat)} says${when} that ${key} doesn't exist`);
    };
    await Promise.all(shuffled(program.rng, this.#notes).slice(0, NOTES_READ).map(read));
    const { result: listed } = await timed(program, 'keys note/', () => program.client.keys('note/', how));
    const missing = listed && this.#notes.find((key) => !listed.includes(key));
    if (missing) this.#found(INVARIANTS.absence, `${this.#nodes.describe(seat)} doesn't list ${missing}`);
  }

  /** If most nodes have room and can be dialled, all calls must soon work on the ordinary nodes that aren't `away`. */
  async expectService(away: readonly Seat[] = []): Promise<void> {
    if (!this.#nodes.mustServeWithout(away) || this.#findings.has(INVARIANTS.service)) return;
    const world = this.#world;
    const untilMs = world.elapsedMs + SERVES_WITHIN_MS;
    for (const { node } of without(this.#nodes.ordinary, away)) {
      while (node !== undefined) {
        const failed = await failingCalls(world, node);
        if (failed.length === 0) break;
        if (world.elapsedMs > untilMs) {
          return this.#found(
            INVARIANTS.service,
            `${node.id} fails: ${failed.join(', ')}\n${await describeNodes(world)}`,
          );
        }
        await world.run(RETRY_MS);
      }
    }
  }

  /** Reads everything through every node once more, and reports the gravest violation of the run. */
  async conclude(): Promise<void> {
    const world = this.#world;
    await this.#onEveryNode((program) => Promise.all(this.#subjects.map(({ read }) => read(program))));
    for (const { histories, invariant } of this.#subjects) for (const each of histories) each.check(world, invariant);
    for (const invariant of [INVARIANTS.service, INVARIANTS.absence]) {
      const detail = this.#findings.get(invariant);
      if (detail !== undefined) world.violated(invariant, detail);
    }
    await world.run(0);
  }

  #onEveryNode(use: (program: Program, seat: Seat) => Promise<unknown>): Promise<void> {
    const work = Promise.all(this.#nodes.cluster.up.map((seat) => use(this.#connectedTo(seat), seat)));
    return finish(this.#world, work);
  }

  #connectedTo(seat: Seat): Program {
    const program = this.#programs.get(seat) as Program;
    program.client = program.connect([seat]);
    return program;
  }

  #found(invariant: string, detail: string): void {
    if (this.#findings.has(invariant)) return;
    this.#findings.set(invariant, `at ${(this.#world.elapsedMs / 1000).toFixed(3)} s, ${detail}`);
  }
}
