import { randomBytes } from 'node:crypto';
import { eventually } from '../../lib/node-process.js';
import { type CheckFunction, type CheckVerdict, expect, failed, noted, passed, skipped, verdictOf } from '../check.js';
import { type Dialect, dialectOfHeader, REPRAM, SOPHOLETH } from '../wire/dialect.js';
import { type ClusterOptions, type Kind, type KindNode, MixedCluster } from './nodes.js';

interface ArenaOptions {
  readonly kinds: readonly Kind[];
  readonly strict: boolean;
  readonly evictionTimeoutMs: number;
  readonly topologyTimeoutMs: number;
  readonly idleSeconds: number;
}

/** The minimum TTL of the test clusters, in seconds. Short enough to watch values expire. */
export const ARENA_MIN_TTL_S = 2;
const MIN_NODES = 3;
const READ_PATIENCE_MS = 5000;

/**
 * The shared context of the cluster checks. Starts the main cluster on demand and tracks every cluster so that all can
 * be stopped at the end.
 */
export class Arena {
  readonly options: ArenaOptions;
  readonly run: string = randomBytes(3).toString('hex');
  readonly #clusters: MixedCluster[] = [];
  readonly #dialects = new Map<Kind, Promise<Dialect>>();
  #main: Promise<MixedCluster> | undefined;
  #formedMs = 0;

  constructor(options: ArenaOptions) {
    this.options = options;
  }

  /**
   * Returns the main cluster, starting it on first use. It has at least three nodes, which alternate between the
   * implementations and all list each other.
   */
  main(): Promise<MixedCluster> {
    this.#main ??= this.#formMain();
    return this.#main;
  }

  /** Returns the main cluster's nodes, or an empty list if no check has started it. */
  async mainNodes(): Promise<readonly KindNode[]> {
    const cluster = await this.#main?.catch(() => undefined);
    return cluster?.nodes ?? [];
  }

  /** How long the main cluster's nodes took to discover each other, measured from when the last node became healthy. */
  get formedMs(): number {
    return this.#formedMs;
  }

  newCluster(options: ClusterOptions): MixedCluster {
    const cluster = new MixedCluster(options);
    this.#clusters.push(cluster);
    return cluster;
  }

  kindAt(index: number): Kind {
    const kind = this.options.kinds[index % this.options.kinds.length];
    expect(kind !== undefined, 'no node kinds are configured');
    return kind;
  }

  /**
   * Whether deviations count as failures for this implementation: always for repram-node, and for others only with
   * --strict.
   */
  isStrictFor(kind: Kind): boolean {
    return this.options.strict || kind.own;
  }

  /** Returns the implementation's own dialect. To find out, starts a node once. */
  dialectOf(kind: Kind): Promise<Dialect> {
    const dialect = this.#dialects.get(kind) ?? this.#findDialect(kind);
    this.#dialects.set(kind, dialect);
    return dialect;
  }

  key(name: string): string {
    return `wc-${this.run}-${name}`;
  }

  /** Waits until every node returns `value` for `key`. */
  async untilReadable(nodes: readonly KindNode[], key: string, value: Uint8Array | string): Promise<number> {
    const bytes = Buffer.from(value);
    const isThere = async (): Promise<boolean> => {
      for (const node of nodes) {
        const answer = await node.read(key);
        if (answer.status !== 200) throw new Error(`${node.name}: ${answer.status}`);
        if (!answer.body.equals(bytes)) throw new Error(`${node.name}: wrong value of ${answer.body.length} bytes`);
      }
      return true;
    };
    return eventually(isThere, `${key} to be readable on every node`, READ_PATIENCE_MS);
  }

  /** Like `untilReadable`, but returns false on timeout. */
  becomesReadable(nodes: readonly KindNode[], key: string, value: string): Promise<boolean> {
    return this.untilReadable(nodes, key, value).then(
      () => true,
      () => false,
    );
  }

  async stop(): Promise<void> {
    await Promise.all(this.#clusters.map((cluster) => cluster.stop()));
  }

  /** Starts a separate cluster with the same layout as the main one. */
  async form(prefix: string): Promise<MixedCluster> {
    const environment = { REPRAM_MIN_TTL: String(ARENA_MIN_TTL_S) };
    const cluster = this.newCluster({ prefix: `wc-${this.run}-${prefix}`, environment });
    const size = Math.max(MIN_NODES, this.options.kinds.length);
    for (let index = 0; index < size; index += 1) await cluster.add(this.kindAt(index));
    return cluster;
  }

  async #findDialect(kind: Kind): Promise<Dialect> {
    if (kind.own) return REPRAM;
    const node = await this.newCluster({ prefix: `wc-${this.run}-dialect` }).add(kind);
    const { headers } = await node.request('/v1/health');
    await node.kill();
    return dialectOfHeader(headers.get('x-repram-node'));
  }

  async #formMain(): Promise<MixedCluster> {
    const cluster = await this.form('node');
    this.#formedMs = await cluster.untilComplete(this.options.topologyTimeoutMs);
    return cluster;
  }
}

/** Returns each node implementation once, in command-line order. */
export function distinctKinds(arena: Arena): readonly Kind[] {
  return [...new Set(arena.options.kinds)];
}

/** Makes a check that runs separately for each kind of node, in parallel. */
export function checkOfEachKind(
  run: (arena: Arena, kind: Kind) => Promise<CheckVerdict | undefined>,
): CheckFunction<Arena> {
  return async (arena) => {
    const judged = distinctKinds(arena).map(
      async (kind) => [kind.label, await verdictOf(() => run(arena, kind))] as const,
    );
    return sumUp(await Promise.all(judged));
  };
}

/** Like `checkOfEachKind`, but only for Sopholeth and repram-node, which speaks both dialects. */
export function checkOfSopholethSpeakers(
  run: (arena: Arena, kind: Kind) => Promise<CheckVerdict | undefined>,
): CheckFunction<Arena> {
  return checkOfEachKind(async (arena, kind) => {
    const speaks = kind.own || (await arena.dialectOf(kind)) === SOPHOLETH;
    return speaks ? run(arena, kind) : skipped("does not speak Sopholeth's dialect");
  });
}

/** Combines verdicts into the worst one and joins their details. */
export function sumUp(verdicts: readonly (readonly [string, CheckVerdict])[]): CheckVerdict {
  const said = verdicts.filter(([, verdict]) => verdict.detail !== undefined);
  const text = said.map(([name, { detail }]) => `${name}: ${detail}`).join('; ');
  const kinds = new Set(verdicts.map(([, { kind }]) => kind));
  if (kinds.has('failed')) return failed(text);
  if (kinds.has('noted')) return noted(text);
  if (kinds.size === 1 && kinds.has('skipped')) return skipped(text);
  return text === '' ? passed() : passed(text);
}
