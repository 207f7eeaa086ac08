import { errorText } from '../../../src/basics/error.js';
import { cpuSeconds, eventually } from '../../lib/node-process.js';
import {
  type CheckVerdict,
  Deviations,
  deviation,
  expect,
  group,
  type Measurements,
  passed,
  quiet,
  remembered,
  skipped,
} from '../check.js';
import { Recorder } from '../recorders/recorder.js';
import { type Arena, distinctKinds } from './arena.js';
import type { Kind, KindNode, MixedCluster } from './nodes.js';

const CATCH_UP_MS = 5000;

/** The result of killing one node with SIGKILL and restarting it. An undefined time means that the wait timed out. */
interface CrashTrial {
  readonly victim: KindNode;
  readonly evictions: readonly { readonly by: KindNode; readonly afterMs: number | undefined }[];
  readonly writes: readonly { readonly on: KindNode; readonly status: number; readonly elapsedMs: number }[];
  /**
   * How long the nodes took to list each other after the restarted node became healthy. An error message if they never
   * did.
   */
  readonly rejoinedMs: number | string;
  /** Whether a value written to a surviving node after the restart could be read on every node. */
  readonly isServed: boolean;
  /** Whether the restarted node caught up within five seconds on a write that it missed while down. */
  readonly caughtUp: boolean;
}

/**
 * Crashes one node of each kind. The trials run in parallel in separate clusters, because upstream nodes take 90 s to
 * notice a crash.
 */
const crashEachKind = remembered((arena: Arena): Promise<readonly CrashTrial[]> => {
  return Promise.all(distinctKinds(arena).map((kind, index) => crash(arena, kind, `crash-${index + 1}`)));
});

async function crash(arena: Arena, kind: Kind, name: string): Promise<CrashTrial> {
  const cluster = await arena.form(name);
  await cluster.untilComplete(arena.options.topologyTimeoutMs);
  const victim = cluster.nodes.findLast((node) => node.kind === kind);
  if (victim === undefined) throw new Error(`the cluster has no ${kind.label} node`);
  const survivors = cluster.nodes.filter((node) => node !== victim);
  await victim.kill();
  const evicting = Promise.all(survivors.map((node) => evictionBy(arena, node, victim)));
  const missed = arena.key(`missed-by-${victim.id}`);
  const writes = [];
  for (const on of survivors) writes.push(await timedWrite(on, missed));
  const evictions = await evicting;
  await victim.restart(cluster.seedsFor(victim));
  const rejoinedMs = await cluster.untilComplete(arena.options.topologyTimeoutMs).catch(errorText);
  const isServed = await servesAgain(arena, cluster, survivors);
  const hasCaughtUp = async (): Promise<boolean> => (await victim.read(missed)).status === 200;
  const caughtUp = await eventually(hasCaughtUp, 'catch-up', CATCH_UP_MS).catch(() => undefined);
  await cluster.stop();
  return { victim, evictions, writes, rejoinedMs, isServed, caughtUp: caughtUp !== undefined };
}

async function evictionBy(arena: Arena, by: KindNode, victim: KindNode): Promise<CrashTrial['evictions'][number]> {
  const isGone = async (): Promise<boolean> => !(await by.enclaves()).has(victim.id);
  const { evictionTimeoutMs } = arena.options;
  return { by, afterMs: await eventually(isGone, 'eviction', evictionTimeoutMs, 100).catch(() => undefined) };
}

async function timedWrite(on: KindNode, key: string): Promise<CrashTrial['writes'][number]> {
  const startedMs = performance.now();
  const status = await on.put(key, 'while away').catch(() => 0);
  return { on, status, elapsedMs: performance.now() - startedMs };
}

async function servesAgain(arena: Arena, cluster: MixedCluster, [survivor]: readonly KindNode[]): Promise<boolean> {
  const key = arena.key(`again-${survivor?.id}`);
  await survivor?.put(key, 'again');
  return arena.becomesReadable(cluster.nodes, key, 'again');
}

/** A write that misses its quorum returns at the 5 s write timeout. The rest is slack for a slow machine. */
const WRITE_BOUND_MS = 8000;

function describe(measured: Measurements): string {
  return Object.entries(measured)
    .map(([name, value]) => `${name.replace(/ ms$/, '')}: ${value} ms`)
    .join('; ');
}

export const crashesGroup = group<Arena>('Crash and restart', {
  'crash.writes: After kill -9 of a node of each kind, the other nodes keep answering writes (Client API: PUT)': async (
    arena,
  ) => {
    const statuses: string[] = [];
    for (const trial of await crashEachKind(arena)) {
      for (const { on, status, elapsedMs } of trial.writes) {
        expect(
          status === 201 || status === 202,
          `with ${trial.victim.name} down, PUT on ${on.name} returned ${status}`,
        );
        expect(elapsedMs <= WRITE_BOUND_MS, `with ${trial.victim.name} down, PUT on ${on.name} took ${elapsedMs} ms`);
        statuses.push(`${status} in ${Math.round(elapsedMs)} ms`);
      }
    }
    return passed(statuses.join(', '));
  },
  'crash.evicted: The survivors evict the crashed node (Messages: PING, three failures)': async (arena) => {
    const found = new Deviations();
    const measured: Record<string, number> = {};
    const seen: string[] = [];
    let strict = false;
    for (const { victim, evictions } of await crashEachKind(arena)) {
      for (const { by, afterMs } of evictions) {
        const what = `${victim.name} by ${by.name}`;
        if (afterMs === undefined) {
          strict ||= arena.isStrictFor(by.kind);
          found.unless(false, `${what}: not evicted within ${arena.options.evictionTimeoutMs / 1000} s`);
        } else {
          measured[`${what} ms`] = Math.round(afterMs);
          seen.push(`${what}: ${(afterMs / 1000).toFixed(1)} s`);
        }
      }
    }
    return found.verdict(strict, seen.join('; '), measured);
  },
  'crash.rejoined: After a restart, every node lists it and it receives writes again (Bootstrap)': async (arena) => {
    const measured: Record<string, number> = {};
    for (const { victim, rejoinedMs, isServed } of await crashEachKind(arena)) {
      expect(typeof rejoinedMs === 'number', `${victim.name}: ${rejoinedMs}`);
      expect(isServed, `${victim.name}: a write after its restart did not reach every node`);
      measured[`${victim.name} ms`] = Math.round(rejoinedMs);
    }
    return passed(describe(measured), measured);
  },
  'crash.caught-up: Within five seconds of its restart, the node has the writes it missed (none: upstream nodes do not repair)':
    async (arena) => {
      const trials = await crashEachKind(arena);
      const behind = trials.filter((trial) => !trial.caughtUp).map((trial) => trial.victim.name);
      // A node can't catch up from upstream peers.
      const isStrict = arena.options.kinds.every((kind) => arena.isStrictFor(kind));
      return behind.length === 0 ? passed() : deviation(isStrict, `did not catch up: ${behind.join(', ')}`);
    },
});

interface IdleNode {
  readonly node: KindNode;
  /** Percentage of one core, or undefined on systems without /proc. */
  readonly cpuPercent: number | undefined;
}

interface IdleSample {
  readonly seconds: number;
  readonly cluster: readonly IdleNode[];
  /**
   * Two-node clusters, each pairing the first implementation with one of the others. Upstream nodes flood each other
   * with messages if they have fewer than `replication - 1` peers, as they do here.
   */
  readonly pairs: readonly (readonly IdleNode[])[];
  /** Messages per second that each node sent to a passive observer in another enclave. */
  readonly observed: readonly { readonly from: string; readonly perSecond: number; readonly types: string }[];
}

const SETTLE_MS = 2000;

/** Measures the main cluster and the pairs over the same period, with no client traffic. */
const sampleIdle = remembered(async (arena: Arena): Promise<IdleSample> => {
  const main = await arena.main();
  const pairs = await startPairs(arena);
  const observer = await joinAsObserver(arena, main.nodes);
  try {
    await quiet(SETTLE_MS);
    const mark = observer.inbox.mark();
    const seconds = arena.options.idleSeconds;
    const watched = [main, ...pairs].map(({ nodes }) => nodes.map((node) => ({ node, before: cpuSeconds(node.pid) })));
    await quiet(seconds * 1000);
    const [cluster = [], ...idlePairs] = watched.map((nodes) =>
      nodes.map(({ node, before }): IdleNode => {
        const after = cpuSeconds(node.pid);
        const isKnown = before !== undefined && after !== undefined;
        return { node, cpuPercent: isKnown ? (100 * (after - before)) / seconds : undefined };
      }),
    );
    const observed = main.nodes.map((node) => {
      const messages = observer.inbox.since(mark, (message) => message.from === node.id);
      const types = [...new Set(messages.map((message) => message.type))].join(' ');
      return { from: node.name, perSecond: messages.length / seconds, types };
    });
    return { seconds, cluster, pairs: idlePairs, observed };
  } finally {
    await observer.close();
    await Promise.all(pairs.map((pair) => pair.stop()));
  }
});

function startPairs(arena: Arena): Promise<readonly MixedCluster[]> {
  const count = Math.max(1, arena.options.kinds.length - 1);
  return Promise.all(
    Array.from({ length: count }, async (_, index) => {
      const pair = arena.newCluster({ prefix: `wc-${arena.run}-pair-${index + 1}` });
      await pair.add(arena.kindAt(0));
      await pair.add(arena.kindAt(index + 1));
      await pair.untilComplete(arena.options.topologyTimeoutMs);
      return pair;
    }),
  );
}

/**
 * Joins in a separate enclave, so the observer receives topology messages and probes but stores no data and counts in
 * no quorum.
 */
async function joinAsObserver(arena: Arena, nodes: readonly KindNode[]): Promise<Recorder> {
  const id = `wc-${arena.run}-observer`;
  const observer = await Recorder.open({ id, enclave: `${id}-only`, address: '127.0.0.1' });
  for (const node of nodes) observer.book.give(node.id, node.base);
  for (const node of nodes) await observer.bootstrap(node.base);
  return observer;
}

const MAX_IDLE_CPU_PERCENT = 5;
/** Twice the expected rate of one probe and one reply per second. */
const MAX_IDLE_MESSAGES_PER_SECOND = 4;

function judgeCpu(nodes: readonly IdleNode[], isStrict: (busy: KindNode) => boolean): CheckVerdict {
  const found = new Deviations();
  const measured: Record<string, number> = {};
  let strict = false;
  for (const { node, cpuPercent } of nodes) {
    if (cpuPercent === undefined) return skipped('this system has no /proc');
    measured[`${node.name} cpuPercent`] = Number(cpuPercent.toFixed(2));
    if (cpuPercent <= MAX_IDLE_CPU_PERCENT) continue;
    strict ||= isStrict(node);
    found.unless(false, `${node.name}: ${cpuPercent.toFixed(1)} % CPU`);
  }
  const seen = nodes.map(({ node, cpuPercent }) => `${node.name}: ${cpuPercent?.toFixed(2)} %`);
  return found.verdict(strict, seen.join('; '), measured);
}

export const idlenessGroup = group<Arena>('Idleness', {
  [`idle.cluster-cpu: An idle cluster uses at most ${MAX_IDLE_CPU_PERCENT} % of a core per node (Messages: SYNC, trap)`]:
    async (arena) => judgeCpu((await sampleIdle(arena)).cluster, () => true),
  [`idle.pair-cpu: Two-node clusters stay idle too, although each node has fewer peers than replication - 1 (storm check) (Messages: SYNC, trap)`]:
    async (arena) => {
      const { pairs } = await sampleIdle(arena);
      // Two upstream nodes are known to cause a message storm. repram-node never joins in, so any pair that includes
      // repram-node must stay idle.
      const strictPairs = pairs.filter((pair) => pair.some(({ node }) => arena.isStrictFor(node.kind)));
      const held = new Set(strictPairs.flat().map(({ node }) => node));
      return judgeCpu(pairs.flat(), (node) => held.has(node));
    },
  [`idle.messages: Each node sends at most ${MAX_IDLE_MESSAGES_PER_SECOND} messages per second to a member of another enclave (Messages: PING, SYNC)`]:
    async (arena) => {
      const { observed, seconds } = await sampleIdle(arena);
      const found = new Deviations();
      const measured: Record<string, number> = { seconds };
      for (const { from, perSecond, types } of observed) {
        measured[`${from} messagesPerSecond`] = Number(perSecond.toFixed(3));
        found.unless(perSecond <= MAX_IDLE_MESSAGES_PER_SECOND, `${from}: ${perSecond.toFixed(1)}/s (${types})`);
      }
      const seen = observed.map(({ from, perSecond }) => `${from}: ${perSecond.toFixed(2)}/s`);
      const strict = arena.options.strict || arena.options.kinds.every((kind) => kind.own);
      return found.verdict(strict, seen.join('; '), measured);
    },
  'idle.complete: After the idle period, every node still lists all the others (Messages: PING)': async (arena) => {
    await sampleIdle(arena);
    const main = await arena.main();
    await main.untilComplete(1000);
  },
});
