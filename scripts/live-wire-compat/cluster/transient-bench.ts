import { errorText } from '../../../src/basics/error.js';
import { type CheckVerdict, lacking } from '../check.js';
import { type ParentOptions, ParentRecorder, type Visit } from '../recorders/parent-recorder.js';
import { AddressBook } from '../recorders/recorder.js';
import type { Dialect } from '../wire/dialect.js';
import type { FrameForm, WireFrame } from '../wire/frame.js';
import type { Arena } from './arena.js';
import type { Kind, KindNode, MixedCluster } from './nodes.js';

export const ENCLAVE = 'wire-compat';
export const SECRET = 'wire-compat sécret';

/** How long a node may take to find a parent. Allows for a backoff between two rounds of attempts. */
const ATTACH_MS = 15_000;

/** How long to wait when checking that something does not happen. */
export const QUIET_MS = 700;

export interface BenchSettings {
  /** What the fake parents speak. Defaults to the node's own dialect. */
  readonly dialect?: Dialect;
  readonly form?: FrameForm;
  readonly secret?: string;
  readonly selects?: string;
  /** Opens the other members that the first parent lists. */
  readonly others?: (bench: TransientBench) => Promise<readonly ParentRecorder[]>;
}

/** A node started as a transient, together with the recorders that act as its parents. */
export class TransientBench {
  readonly kind: Kind;
  readonly strict: boolean;
  readonly dialect: Dialect;
  readonly #arena: Arena;
  readonly #settings: BenchSettings;
  readonly #cluster: MixedCluster;
  /** The fake parents. The list stays small, because a check opens only a few. */
  readonly #parents: ParentRecorder[] = [];
  readonly #book = new AddressBook();

  private constructor(arena: Arena, kind: Kind, dialect: Dialect, settings: BenchSettings) {
    const { secret } = settings;
    this.kind = kind;
    this.strict = arena.isStrictFor(kind);
    this.dialect = dialect;
    this.#arena = arena;
    this.#settings = settings;
    this.#cluster = arena.newCluster({
      prefix: `wc-${arena.run}-transient`,
      enclave: ENCLAVE,
      environment: { REPRAM_INBOUND: 'false', REPRAM_WRITE_TIMEOUT: '2', REPRAM_MIN_TTL: '2' },
      ...(secret === undefined ? {} : { secret }),
    });
  }

  static async open(arena: Arena, kind: Kind, settings: BenchSettings = {}): Promise<TransientBench> {
    return new TransientBench(arena, kind, settings.dialect ?? (await arena.dialectOf(kind)), settings);
  }

  /** How long the node may take to find a parent. */
  get attachMs(): number {
    return Math.min(ATTACH_MS, this.#arena.options.topologyTimeoutMs);
  }

  async parent(name: string, options: Partial<ParentOptions> = {}): Promise<ParentRecorder> {
    const { form = 'typescript', secret, selects } = this.#settings;
    const recorder = await ParentRecorder.open({
      id: `wc-${this.#arena.run}-${name}`,
      enclave: ENCLAVE,
      dialect: this.dialect,
      book: this.#book,
      form,
      ...(secret === undefined ? {} : { secret }),
      ...(selects === undefined ? {} : { selects }),
      ...options,
    });
    this.#parents.push(recorder);
    return recorder;
  }

  /** Whether one of the fake parents has stored a write of the key. */
  holds(key: string): boolean {
    return this.#parents.some((parent) => parent.holds(key));
  }

  /** Starts the node with `parents` as its seeds, in that order. */
  start(parents: readonly ParentRecorder[]): Promise<KindNode> {
    return this.#cluster.add(this.kind, { peers: parents.map(({ endpoint }) => endpoint) });
  }

  /** Kills the node, because a graceful shutdown takes seconds and is checked elsewhere. */
  async close(): Promise<void> {
    await Promise.all(this.#cluster.nodes.map((node) => node.kill()));
    await Promise.all(this.#parents.map((parent) => parent.close()));
  }
}

/**
 * The verdict for a node that never opens a WebSocket despite REPRAM_INBOUND=false. Such a node has no transient mode.
 */
export function withoutMode({ strict }: TransientBench, why: string): CheckVerdict {
  return lacking(strict, `does not attach to a parent: ${why}`);
}

export interface Attached {
  readonly arena: Arena;
  readonly bench: TransientBench;
  readonly node: KindNode;
  readonly parent: ParentRecorder;
  /** The result of `BenchSettings.others`. */
  readonly others: readonly ParentRecorder[];
  readonly visit: Visit & { readonly hello: WireFrame };
}

export type AttachedProbe = (attached: Attached) => Promise<CheckVerdict | undefined>;

/** Starts a transient of the given kind, waits for it to attach to a recorder, and runs `probe`. */
export async function whenAttached(
  arena: Arena,
  kind: Kind,
  settings: BenchSettings,
  probe: AttachedProbe,
): Promise<CheckVerdict | undefined> {
  const bench = await TransientBench.open(arena, kind, settings);
  try {
    const parent = await bench.parent('parent');
    const others = (await settings.others?.(bench)) ?? [];
    const members = [parent, ...others];
    for (const { peer } of members)
      peer.conduct.others = members.map(({ info }) => info).filter(({ id }) => id !== peer.id);
    const node = await bench.start([parent]);
    const visit = await parent.visit(0, bench.attachMs).catch(errorText);
    if (typeof visit === 'string') return withoutMode(bench, visit);
    // Upstream transients may drop a frame that arrives together with the welcome, or the welcome if a close does.
    if (!bench.strict) await visit.socket.pinged(bench.attachMs);
    return await probe({ arena, bench, node, parent, others, visit });
  } finally {
    await bench.close();
  }
}
