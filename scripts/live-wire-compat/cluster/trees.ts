import { errorText } from '../../../src/basics/error.js';
import { eventually } from '../../lib/node-process.js';
import {
  type CheckFunction,
  type CheckVerdict,
  Deviations,
  deviation,
  expect,
  expectEqual,
  failed,
  group,
  lacking,
  passed,
  quiet,
  remembered,
  verdictOf,
} from '../check.js';
import { Nursery } from '../single/nursery.js';
import { Subject } from '../single/subject.js';
import { REPRAM } from '../wire/dialect.js';
import { type Arena, distinctKinds, sumUp } from './arena.js';
import type { Kind, KindNode, MixedCluster } from './nodes.js';
import { TransientBench } from './transient-bench.js';

/** The tree roles that an implementation supports. Each field is `true`, or the reason why the role isn't supported. */
interface Modes {
  readonly kind: Kind;
  readonly parent: true | string;
  readonly transient: true | string;
}

/**
 * Three substrates, with a transient attached to the first. `planted` holds the verdict for every check if this tree
 * can't be built.
 */
interface Tree {
  readonly parentKind: Kind;
  readonly childKind: Kind;
  readonly name: string;
  readonly planted: Planted | CheckVerdict;
}

interface Planted {
  readonly cluster: MixedCluster;
  readonly substrates: readonly KindNode[];
  readonly transient: KindNode;
}

const SUBSTRATES = 3;
const WRITE_MS = 20_000;

/** Finds out which tree roles each node implementation supports. */
const modesOfKinds = remembered((arena: Arena): Promise<readonly Modes[]> => {
  const modes = distinctKinds(arena).map(async (kind): Promise<Modes> => {
    const [parent, transient] = await Promise.all([canBeParent(arena, kind), canBeTransient(arena, kind)]);
    return { kind, parent, transient };
  });
  return Promise.all(modes);
});

async function canBeParent(arena: Arena, kind: Kind): Promise<true | string> {
  const cluster = arena.newCluster({ prefix: `wc-${arena.run}-mode` });
  try {
    const { base: url } = await cluster.add(kind);
    const nursery = new Nursery(await Subject.meet({ url, strict: true }));
    const found = await nursery.attach('probe').catch(errorText);
    await nursery.close();
    return typeof found === 'string' ? found : true;
  } finally {
    await cluster.stop();
  }
}

async function canBeTransient(arena: Arena, kind: Kind): Promise<true | string> {
  const bench = await TransientBench.open(arena, kind);
  try {
    const parent = await bench.parent('mode');
    await bench.start([parent]);
    const found = await parent.visit(0, bench.attachMs).catch(errorText);
    return typeof found === 'string' ? found : true;
  } finally {
    await bench.close();
  }
}

/** Builds one tree for every combination of parent implementation and transient implementation. */
const plantTrees = remembered(async (arena: Arena): Promise<readonly Tree[]> => {
  const modes = await modesOfKinds(arena);
  return Promise.all(modes.flatMap((parent) => modes.map((child) => treeOf(arena, parent, child))));
});

async function treeOf(arena: Arena, parent: Modes, child: Modes): Promise<Tree> {
  const parentKind = parent.kind;
  const childKind = child.kind;
  const about = { parentKind, childKind, name: `${childKind.label} under ${parentKind.label}` };
  const isDue = arena.isStrictFor(parentKind) && arena.isStrictFor(childKind);
  if (parent.parent !== true)
    return { ...about, planted: lacking(isDue, `${parentKind.label} does not accept children: ${parent.parent}`) };
  if (child.transient !== true)
    return { ...about, planted: lacking(isDue, `${childKind.label} does not attach to a parent: ${child.transient}`) };
  return { ...about, planted: await plant(arena, about).catch((error) => failed(errorText(error))) };
}

async function plant(arena: Arena, { parentKind, childKind, name }: Omit<Tree, 'planted'>): Promise<Planted> {
  const index = arena.options.kinds.indexOf(parentKind) * arena.options.kinds.length;
  const prefix = `wc-${arena.run}-tree-${index + arena.options.kinds.indexOf(childKind)}`;
  const cluster = arena.newCluster({ prefix });
  const first = arena.options.kinds.indexOf(parentKind);
  for (let n = 0; n < SUBSTRATES; n += 1) await cluster.add(arena.kindAt(first + n));
  await cluster.untilComplete(arena.options.topologyTimeoutMs);
  const substrates = [...cluster.nodes];
  const [seed] = substrates;
  const transient = await cluster.add(childKind, {
    peers: seed === undefined ? [] : [seed.endpoint],
    environment: { REPRAM_INBOUND: 'false' },
  });
  await untilWritesPass(arena, transient, `planted-${name}`);
  // Sopholeth's transient confirms writes without a parent, so only its topology shows that it has attached.
  const isAttached = async (): Promise<boolean> =>
    (await transient.json<{ attached?: boolean }>('/v1/topology')).attached !== false;
  await eventually(isAttached, `${transient.name} to attach`, WRITE_MS);
  return { cluster, substrates, transient };
}

/** Waits until a write on the node returns 201, which shows that its writes reach the members. */
async function untilWritesPass(arena: Arena, node: KindNode, what: string): Promise<number> {
  const passes = async (): Promise<boolean> => {
    const { status } = await node.write(arena.key(what), 'x');
    if (status !== 201) throw new Error(`status ${status}`);
    return true;
  };
  return eventually(passes, `a write on ${node.name} to return 201 (${what})`, WRITE_MS);
}

/** Upstream nodes don't vote, so it takes three repram-nodes to confirm writes after one of them has gone. */
function mayLoseMajority(victim: KindNode, survivors: readonly KindNode[]): boolean {
  return victim.kind.own && survivors.filter(({ kind }) => kind.own).length === 1;
}

/** Waits until a write on the node reaches all the members, whether it is confirmed or not. */
function untilWritesArrive(arena: Arena, node: KindNode, members: readonly KindNode[], what: string): Promise<number> {
  const key = arena.key(what);
  const arrives = async (): Promise<boolean> => {
    await node.write(key, 'x');
    return arena.becomesReadable(members, key, 'x');
  };
  return eventually(arrives, `a write on ${node.name} to reach the members (${what})`, WRITE_MS);
}

const QUIET_MS = 1000;

/** Makes a check that runs against every tree in parallel. */
export function treeCheck(
  run: (arena: Arena, tree: Tree, planted: Planted) => Promise<CheckVerdict | undefined>,
): CheckFunction<Arena> {
  return async (arena) => {
    const judged = (await plantTrees(arena)).map(async (tree) => {
      const { planted, name } = tree;
      if ('kind' in planted) return [name, planted] as const;
      return [name, await verdictOf(() => run(arena, tree, planted))] as const;
    });
    return sumUp(await Promise.all(judged));
  };
}

/** Takes the parent down and checks that the transient finds another one. Restarts the parent afterwards. */
async function withoutParent(
  arena: Arena,
  { name, childKind }: Tree,
  { cluster, transient, substrates: [parent, ...others] }: Planted,
  go: (parent: KindNode) => Promise<void>,
): Promise<CheckVerdict> {
  expect(parent !== undefined, 'no parent');
  const how = go === kill ? 'killed' : 'stopped';
  await go(parent);
  try {
    const passing = mayLoseMajority(parent, others)
      ? untilWritesArrive(arena, transient, others, `${how}-${parent.id}`)
      : untilWritesPass(arena, transient, `${how}-${name}`);
    const backMs = await passing.catch(errorText);
    if (typeof backMs === 'string') return deviation(arena.isStrictFor(childKind), backMs);
    const key = arena.key(`up-${how}-${parent.id}`);
    if ((await transient.put(key, 'up')) === 201) await arena.untilReadable(others, key, 'up');
    const found = await whoReaches(arena, transient, others, `after-${how}-${parent.id}`);
    return found.verdict(
      arena.options.kinds.every((kind) => arena.isStrictFor(kind)),
      backText(backMs),
    );
  } finally {
    await parent.restart(others.map((node) => node.endpoint));
    await cluster.untilComplete(arena.options.topologyTimeoutMs, [parent, ...others]);
    // A node that left the voters counts again once it is ready. Upstream nodes have no `/readyz`, and answer 404.
    const isReady = async (): Promise<boolean> => (await parent.request('/readyz')).status !== 503;
    await eventually(isReady, `${parent.name} to become ready`, WRITE_MS);
  }
}

function backText(backMs: number): string {
  return `writes pass again after ${Math.round(backMs)} ms`;
}

/** Returns the substrates with a known defect: a REPRAM node doesn't send its clients' writes to its children. */
export async function mayNotReachChildren(arena: Arena, substrates: readonly KindNode[]): Promise<readonly KindNode[]> {
  const dialects = await Promise.all(substrates.map(({ kind }) => arena.dialectOf(kind)));
  return substrates.filter(({ kind }, index) => !arena.isStrictFor(kind) && dialects[index] === REPRAM);
}

/** Checks that writes on each substrate reach the transient. Only the parent may have the known defect. */
async function whoReaches(
  arena: Arena,
  transient: KindNode,
  substrates: readonly KindNode[],
  name: string,
): Promise<Deviations> {
  const found = new Deviations();
  const exempt = await mayNotReachChildren(arena, substrates);
  let reached = 0;
  for (const node of substrates) {
    const key = arena.key(`${name}-${node.id}`);
    await node.write(key, 'after');
    const isThere = await arena.becomesReadable([transient], key, 'after');
    if (isThere) reached += 1;
    const loss = `client writes on ${node.name} do not reach the transient`;
    expect(isThere || exempt.includes(node), loss);
    found.unless(isThere, loss);
  }
  expect(reached >= substrates.length - 1, 'writes no longer reach the transient');
  return found;
}

const kill = (parent: KindNode): Promise<void> => parent.kill();
const stop = (parent: KindNode): Promise<void> => parent.stop();

export const treesGroup = group<Arena>('Trees for each pair of kinds', {
  'tree.writes-up: A write on a transient returns 201 and is readable on every substrate (WebSocket attachment)':
    treeCheck(async (arena, { name }, { transient, substrates }) => {
      const key = arena.key(`up-${name}`);
      expectEqual((await transient.write(key, Buffer.from([0, 255, 128]))).status, 201, 'PUT on the transient');
      const elapsedMs = await arena.untilReadable([transient, ...substrates], key, Buffer.from([0, 255, 128]));
      return passed(`within ${Math.round(elapsedMs)} ms`);
    }),
  'tree.writes-down: A write on any substrate is readable on the transient (WebSocket attachment)': treeCheck(
    async (arena, { name, parentKind }, { transient, substrates }) => {
      const found = new Deviations();
      const exempt = await mayNotReachChildren(arena, substrates.slice(0, 1));
      for (const [index, node] of substrates.entries()) {
        const key = arena.key(`down-${index}-${name}`);
        expectEqual((await node.write(key, 'down')).status, 201, `PUT on ${node.name}`);
        const isThere = await arena.becomesReadable([transient], key, 'down');
        expect(isThere || exempt.includes(node), `writes on ${node.name} do not reach the transient`);
        found.unless(isThere, 'known defect: client writes on the parent do not reach its child');
      }
      return found.verdict(arena.isStrictFor(parentKind));
    },
  ),
  'tree.overwrites: When a transient and a substrate write the same key, the later write wins on every node (WebSocket attachment)':
    treeCheck(async (arena, { name }, { transient, substrates }) => {
      const [, second] = substrates;
      const key = arena.key(`tree-over-${name}`);
      await transient.write(key, 'first, on the transient');
      await arena.untilReadable([transient, ...substrates], key, 'first, on the transient');
      await second?.write(key, 'second, on a substrate');
      await arena.untilReadable([transient, ...substrates], key, 'second, on a substrate');
      await transient.write(key, 'third');
      await arena.untilReadable([transient, ...substrates], key, 'third');
    }),
  'tree.not-listed: No substrate lists the transient as a peer (WebSocket attachment)': treeCheck(
    async (arena, { parentKind, childKind }, { transient, substrates }) => {
      await quiet(QUIET_MS);
      const found = new Deviations();
      for (const node of substrates) {
        found.unless(!(await node.enclaves()).has(transient.id), `listed by ${node.name}`);
      }
      return found.verdict(arena.isStrictFor(parentKind) && arena.isStrictFor(childKind));
    },
  ),
  'tree.parent-stopped: When its parent stops, a transient finds another parent and keeps sending and receiving writes (WebSocket attachment)':
    treeCheck((arena, tree, planted) => withoutParent(arena, tree, planted, stop)),
  'tree.parents-killed: After kill -9 of each substrate in turn, a transient finds another parent and keeps sending and receiving writes (WebSocket attachment)':
    treeCheck(async (arena, tree, planted) => {
      const verdicts: [string, CheckVerdict][] = [];
      // We don't know which substrate is the parent at this point, so kill each in turn.
      for (const victim of planted.substrates) {
        const substrates = [victim, ...planted.substrates.filter((node) => node !== victim)];
        const verdict = await withoutParent(arena, tree, { ...planted, substrates }, kill);
        verdicts.push([victim.id, verdict]);
        // A node with a known reattachment defect would fail the remaining rounds too.
        if (verdict.kind === 'noted') break;
      }
      return sumUp(verdicts);
    }),
});
