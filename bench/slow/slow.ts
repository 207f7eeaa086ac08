// The latency on the other servers while each server in turn is slow.
import { randomUUID } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { median } from '../../scripts/lib/figures.js';
import { withFolder } from '../../scripts/lib/folder.js';
import { type UsePorts, withOurNodes } from '../clients/servers.js';
import { ETCD, etcdLocks, etcdValues, withEtcd } from '../contention/etcd.js';
import { connectRepram } from '../jobs/systems.js';
import type { Figure, Sample, Subject } from '../measurement.js';
import { versionOf } from '../rivals/system.js';
import type { TargetMeasurement } from '../rivals/targets.js';
import { FAULTS, type Fault, STRACE } from './faults.js';
import { Relay } from './relay.js';

const ADAPT_MS = 5000;
const MEASURED_MS = 3000;
/** The mean pause between two rounds in the whole cluster. More load would saturate two cores. */
const PAUSE_MS = 100;
const WARM_UP_MS = 10_000;
const SLACK_MS = 10;

type Time = <Result>(kind: string, call: () => Promise<Result>) => Promise<Result>;
/** Makes every kind of call once, on one server. */
type Round = (time: Time) => Promise<void>;

async function ownRound(port: number): Promise<Round> {
  const repram = await connectRepram([port], 0);
  const queue = repram.queue(`queue-${port}`);
  return async (time) => {
    const key = randomUUID();
    await time('put', () => repram.put(key, 'x'));
    await time('quorum read', () => repram.get(key, { quorum: true }));
    await time('delete', () => repram.delete(key));
    // The voters must save a TTL this long before they answer.
    await time('create', () => repram.create(`${key}/long`, 'x', { ttl: '1h' }));
    const claim = await time('lock', () => repram.claim(`${key}/lock`));
    await time('unlock', () => claim.release());
    await time('own counter', () => repram.increment(`own-${port}`));
    await time('shared counter', () => repram.increment('shared'));
    await time('add', () => queue.add('x'));
    const task = await time('take', () => queue.take({ wait: 5 }));
    if (task === undefined) throw new Error('the task was not handed out');
    await time('done', () => task.done());
  };
}

async function etcdRound(port: number): Promise<Round> {
  const values = await etcdValues(port);
  const lock = await etcdLocks(port, 30_000);
  return async (time) => {
    const key = randomUUID();
    await time('put', () => values.write(key, 'x'));
    await time('quorum read', () => values.read(key));
    await time('unlock', await time('lock', () => lock(key)));
  };
}

const untimed: Time = (_, call) => call();

async function warmUp(round: Round): Promise<void> {
  for (const endMs = performance.now() + WARM_UP_MS; performance.now() < endMs; ) await round(untimed);
}

/** Returns the median of each kind of call on each server. Rounds that start in the first `ADAPT_MS` don't count. */
function mediansOf(rounds: readonly Round[]): Promise<readonly ReadonlyMap<string, number>[]> {
  const fromMs = performance.now() + ADAPT_MS;
  const measure = async (round: Round): Promise<ReadonlyMap<string, number>> => {
    const times = new Map<string, readonly number[]>();
    const time: Time = async (kind, call) => {
      const startMs = performance.now();
      const result = await call();
      times.set(kind, [...(times.get(kind) ?? []), performance.now() - startMs]);
      return result;
    };
    while (times.size === 0 || performance.now() < fromMs + MEASURED_MS) {
      await delay(2 * PAUSE_MS * rounds.length * Math.random());
      await round(performance.now() < fromMs ? untimed : time);
    }
    return new Map([...times].map(([kind, all]) => [kind, median(all)]));
  };
  return Promise.all(rounds.map(measure));
}

interface Case {
  readonly id: string;
  readonly size: number;
  readonly fault: Fault;
}

const CASES: readonly Case[] = [3, 5].flatMap((size) =>
  FAULTS.map((fault, at) => ({ id: `${size}.${at}`, size, fault })),
);

const FIGURES: readonly Figure[] = CASES.flatMap(({ id, size, fault }): Figure[] => [
  { id: `${id}.slow`, title: `slowest median if one of ${size} ${fault.title}`, unit: 'ms', better: 'lower' },
  { id: `${id}.healthy`, title: '  if none is slow', unit: 'ms', better: 'lower' },
  { id, title: `  worst call ÷ (2 × healthy + ${SLACK_MS} ms)`, unit: '', better: 'lower', target: '≤ 1', limit: 1 },
]);

async function slowEach(
  { id, fault }: Case,
  rounds: readonly Round[],
  pids: readonly number[],
  relay: Relay,
): Promise<Sample> {
  await Promise.all(rounds.map(warmUp));
  const before = await mediansOf(rounds);
  const healthyMsOf = (kind: string): number => median(before.map((medians) => medians.get(kind) ?? Number.NaN));
  const found: (readonly [kind: string, ms: number])[] = [];
  for (const [at, pid] of pids.entries()) {
    const end = fault.start(pid, relay);
    for (const medians of await mediansOf(rounds.toSpliced(at, 1)).finally(end)) found.push(...medians);
  }
  return {
    [id]: Math.max(...found.map(([kind, ms]) => ms / (2 * healthyMsOf(kind) + SLACK_MS))),
    [`${id}.slow`]: Math.max(...found.map(([, ms]) => ms)),
    [`${id}.healthy`]: Math.max(...found.map(([kind]) => healthyMsOf(kind))),
  };
}

async function run({ template }: Subject): Promise<Sample> {
  const sample = {};
  for (const each of CASES) {
    const relay = new Relay();
    const use: UsePorts<Sample> = async (ports, processes = []) => {
      const rounds = await Promise.all(ports.map(template === ETCD ? etcdRound : ownRound));
      return slowEach(
        each,
        rounds,
        processes.map(({ pid }) => pid),
        relay,
      );
    };
    const measured =
      template === ETCD
        ? withEtcd(use, each.size, relay.open)
        : withFolder((folder) => withOurNodes(each.size, { folder, relay: relay.open }, use));
    Object.assign(sample, await measured.finally(() => relay.close()));
  }
  return sample;
}

/** A run takes about six minutes for each system, so this does a third of `--runs`. */
export const slow: TargetMeasurement = {
  id: 'slow',
  title: 'Calls beside a slow node',
  rivals: [],
  programs: [ETCD, STRACE],
  run(systems, { runs }, takeTurns) {
    const rivals = versionOf(ETCD) === undefined ? [] : [{ label: ETCD, template: ETCD }];
    const plan = { id: slow.id, title: slow.title, figures: FIGURES, run };
    return takeTurns<Subject>(plan, [...systems, ...rivals], Math.ceil(runs / 3));
  },
};
