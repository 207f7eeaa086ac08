// Reads, locks, counters and queues with many callers or a failing node, beside the tool that people pick for each job.
import { fileURLToPath } from 'node:url';
import { withFolder } from '../../scripts/lib/folder.js';
import type { ClientSetup, ContentionOrder } from '../clients/orders.js';
import { type Program, type RunningProgram, withRunning } from '../clients/programs.js';
import { type UsePorts, withNats, withOurNodes } from '../clients/servers.js';
import type { Figure, MeasurementResult, Sample, Subject } from '../measurement.js';
import { type Build, withBuild } from '../release/builds.js';
import { nats } from '../rivals/nats.js';
import { redis, withRedis } from '../rivals/redis.js';
import { SERVERS, versionOf } from '../rivals/system.js';
import { type TakeTurns, type TargetConditions, type TargetMeasurement, warmUp } from '../rivals/targets.js';
import { type Site, withNatsSite, withOurSite } from '../transients/sites.js';
import { ETCD, withEtcd } from './etcd.js';
import { idleData } from './idle-data.js';

const CLIENT = [process.execPath, fileURLToPath(new URL('./client.js', import.meta.url))];

function programOf(
  { label, template }: Subject,
  system: ClientSetup['system'],
  withServers: Program['withServers'],
): Program {
  return { label, template, command: CLIENT, setup: { system }, withServers };
}

const withOneRedis: Program['withServers'] = (use) => withRedis(1, ({ ports }) => use(ports));

const RIVALS = {
  bull: programOf({ ...redis, label: 'BullMQ 5, Redis' }, 'redis', withOneRedis),
  redis: programOf({ ...redis, label: 'one Redis' }, 'redis', withOneRedis),
  nats: programOf(nats, 'nats', (use) => withNats(undefined, use)),
  etcd: programOf({ label: ETCD, template: ETCD }, 'etcd', withEtcd),
};

interface Part extends Pick<ContentionOrder, 'load'> {
  readonly id?: string;
  readonly title: string;
  readonly figures: readonly Figure[];
  readonly nodes?: number;
  /** Starts our nodes. By default there are `nodes` members with data directories. */
  readonly withServers?: Program['withServers'];
  readonly rivals?: readonly Program[];
  /** The uncounted turns. By default, the load itself runs once for each server. */
  readonly warmUps?: readonly ContentionOrder['load'][];
  /** Takes half as many turns. */
  readonly isSlow?: boolean;
  /** Each turn needs new servers, so it takes a third as many. */
  readonly breaksServers?: boolean;
}

function programOfBuild(label: string, { template, cli, client }: Build, nodes: number): Program {
  return {
    label,
    template,
    command: CLIENT,
    setup: { system: 'repram', library: client },
    withServers: (use) => withFolder((folder) => withOurNodes(nodes, { folder, cli }, use)),
  };
}

function measurementOf(part: Part): TargetMeasurement {
  const { load, id = load, title, figures, nodes = SERVERS, rivals = [], warmUps = [load, load, load] } = part;
  const measure = (
    ours: Subject,
    earlier: readonly Program[],
    { runs, loadSeconds, warmUpSeconds }: TargetConditions,
    takeTurns: TakeTurns,
  ): Promise<MeasurementResult> => {
    const programs = [
      programOf(
        ours,
        'repram',
        part.withServers ?? ((use) => withFolder((folder) => withOurNodes(nodes, { folder }, use))),
      ),
      ...rivals.flatMap((rival) => {
        const version = versionOf(rival.template);
        return version === undefined ? [] : [{ ...rival, label: `${rival.label} ${version}` }];
      }),
      ...earlier,
    ];
    const planOf = (order: ContentionOrder) => ({
      id,
      title,
      figures,
      run: ({ sample }: RunningProgram) => sample(order),
    });
    const plan = planOf({ load, scale: loadSeconds });
    if (part.breaksServers) {
      const run = (program: Program): Promise<Sample> =>
        withRunning([program], 1, ([running]) => plan.run(running as RunningProgram));
      return takeTurns({ ...plan, run }, programs, Math.ceil(runs / 3));
    }
    return withRunning(programs, 1, async (running) => {
      for (const first of warmUps) await takeTurns(warmUp(planOf({ load: first, scale: warmUpSeconds })), running, 1);
      return takeTurns(plan, running, part.isSlow ? Math.ceil(runs / 2) : runs);
    });
  };
  return {
    id,
    title,
    rivals: [],
    programs: rivals.map(({ template }) => template),
    run([first], conditions, takeTurns) {
      const ours = first as Subject;
      const { baseline } = conditions;
      if (baseline === undefined) return measure(ours, [], conditions, takeTurns);
      // The working tree is built too, because a stale dist could be the baseline itself.
      return withBuild(undefined, () =>
        withBuild(baseline, (build) => measure(ours, [programOfBuild(baseline, build, nodes)], conditions, takeTurns)),
      );
    },
  };
}

function higher(id: string, title: string, unit: Figure['unit'], target?: string): Figure {
  return { id, title, unit, better: 'higher', ...(target && { target }) };
}

function lower(...args: Parameters<typeof higher>): Figure {
  return { ...higher(...args), better: 'lower' };
}

function failures(prefix: string, target?: string): readonly Figure[] {
  return [
    lower(`${prefix}unknown`, '  unknown outcomes', '', target),
    lower(`${prefix}failed`, '  other failures', ''),
  ];
}

function pause(id: string, title: string, target: string): readonly Figure[] {
  return [
    lower(`${id}.pauseMs`, title, 'ms', target),
    lower(`${id}.slowestMs`, '  slowest call', 'ms'),
    ...failures(`${id}.`),
  ];
}

type QueueFigure = 'add' | 'batch' | 'work' | 'single' | 'singleWork' | 'largeAdd' | 'largeWork';
type QueueTargets = Partial<Record<QueueFigure, string>>;

function queuePart(nodes: number, title: string, rivals: readonly Program[], targets: QueueTargets): Part {
  const figures = [
    higher('add', 'add, 64 at a time', '/s', targets.add),
    higher('batch', 'add in batches of 64', '/s', targets.batch),
    higher('work', 'work, 64 at a time', '/s', targets.work),
    higher('single', 'add, one at a time', '/s', targets.single),
    higher('singleWork', 'work, one at a time', '/s', targets.singleWork),
    higher('largeAdd', 'add 1 KiB, 64 at a time', '/s', targets.largeAdd),
    higher('largeWork', 'work on 1 KiB, 64 at a time', '/s', targets.largeWork),
  ];
  return { id: `queue${nodes}`, load: 'queue', title, nodes, rivals, warmUps: ['queue'], figures };
}

/** @param least the targets for old, recent and changing keys, and for one read at a time */
function readFigures(least: readonly number[]): readonly Figure[] {
  const [old, recent, changing, single, singleRecent] = least.map((ratio) => `≥ ${ratio}× NATS`);
  return [
    higher('old', 'old keys, 64 at a time', '/s', old),
    higher('recent', 'keys that were just written, 64 at a time', '/s', recent),
    higher('changing', 'one key that changes all the time, 64 at a time', '/s', changing),
    higher('writes', '  its writes through another server', '/s'),
    higher('single', 'old keys, one at a time', '/s', single),
    higher('singleRecent', 'a key that was just written, one at a time', '/s', singleRecent),
    lower('outdated', 'outdated answers in a turn', '', '0'),
  ];
}

/** Passes the port of the attached node, and then the port of a member that isn't its parent. */
function throughAttached<T>(use: UsePorts<T>): (site: Site) => Promise<T> {
  return ({ members, transients }) => use([transients.port, members.ports.find((port) => port !== members.port) ?? 0]);
}

function lockPausePart(load: 'freeze' | 'kill', title: string): Part {
  const figures = pause(load, 'longest pause, with a new lock every 10 ms', '< 100');
  return { load, title, rivals: [RIVALS.etcd, RIVALS.nats], breaksServers: true, figures };
}

const QUEUE_PARTS: readonly Part[] = [
  queuePart(1, 'A queue on one node', [RIVALS.bull], { add: '≥ 0.75× BullMQ', work: '≥ 0.75× BullMQ' }),
  queuePart(SERVERS, 'A queue on three servers, through each in turn', [RIVALS.nats, RIVALS.bull], {
    add: '≥ 2× NATS',
    batch: '≥ 0.8× BullMQ',
    work: '≥ 2.5× NATS',
    single: '≥ 0.6× NATS',
    singleWork: '≥ 1× NATS',
    largeAdd: '≥ 1× NATS',
    largeWork: '≥ 2× NATS',
  }),
  {
    id: 'many-queues',
    load: 'manyQueues',
    title: '1,000 new queues with one task each for each of --seconds, through all three servers',
    warmUps: ['manyQueues'],
    figures: [higher('add', 'add, 64 at a time', '/s'), higher('work', 'take and finish, 64 at a time', '/s')],
  },
];

/** The measurements that can run beside an earlier revision. */
export const QUEUES: readonly string[] = QUEUE_PARTS.map(({ id, load }) => id ?? load);

const PARTS: readonly Part[] = [
  ...QUEUE_PARTS,
  {
    load: 'workers',
    title: 'Eight workers with one slot each',
    rivals: [RIVALS.nats],
    figures: [higher('work', 'finished tasks', '/s', '≥ 1× NATS')],
  },
  {
    load: 'turns',
    title: 'Eight clients hold one lock for 5 ms each',
    rivals: [RIVALS.etcd],
    warmUps: ['quickTurns', 'quickTurns'],
    figures: [higher('turns', 'turns', '/s', '≥ 1× etcd'), higher('fairness', "  a client's fewest ÷ most", '')],
  },
  {
    load: 'handover',
    title: 'Handing a lock to the next client',
    warmUps: ['quickTurns', 'quickTurns'],
    isSlow: true,
    figures: [
      lower('few', 'with eight waiters', 'ms'),
      lower('many', 'with 500 waiters', 'ms'),
      lower('ratio', '  ÷ with eight', '', '≤ 2'),
    ],
  },
  {
    load: 'reads',
    title: 'Current reads of 1 KiB, through each server in turn',
    rivals: [programOf(nats, 'nats', (use) => withNatsSite(0, ({ members }) => use(members.ports)))],
    warmUps: ['reads'],
    figures: readFigures([3, 2, 3, 0.9, 0.8]),
  },
  {
    id: 'link-reads',
    load: 'attachedReads',
    title: 'Current reads of 1 KiB through an attached node or a leaf node',
    withServers: (use) => withOurSite(1, throughAttached(use)),
    rivals: [programOf(nats, 'nats', (use) => withNatsSite(1, throughAttached(use)))],
    figures: readFigures([2, 2, 2, 0.6, 0.5]),
  },
  {
    load: 'bulk',
    title: "5,000 values of 64 bytes for each of --seconds, without the commands' start-up",
    warmUps: ['bulk'],
    figures: [
      lower('puts', 'puts, 64 at a time', 'ms'),
      ...Object.entries({ rm: 'rm --prefix', import: 'import', addMany: 'addMany' }).flatMap(([id, title]) => [
        lower(id, title, 'ms'),
        lower(`${id}.ratio`, '  ÷ puts', '', '≤ 2'),
      ]),
    ],
  },
  {
    load: 'clear',
    title: 'Clearing a store with 1,000 entries for each of --seconds',
    rivals: [RIVALS.redis],
    warmUps: ['clear'],
    figures: [lower('keyv', 'Keyv', 'ms'), lower('sessions', 'express-session', 'ms')],
  },
  {
    load: 'update',
    title: 'Eight clients update one key',
    rivals: [RIVALS.redis],
    figures: [lower('update', 'time per update; Redis uses WATCH and MULTI', 'ms')],
  },
  {
    load: 'watch',
    title: 'Single writes, with a watcher on another node',
    warmUps: ['counters', 'counters', 'counters', 'watch'],
    figures: [
      lower('write', 'until the write is confirmed', 'ms'),
      lower('heard', 'until the watcher hears of it', 'ms'),
      lower('ratio', '  ÷ the write', '', '≤ 2'),
    ],
  },
  {
    load: 'counters',
    title: 'New keys, 64 at a time',
    figures: [
      higher('writes', 'plain writes', '/s'),
      higher('rate', 'increments', '/s'),
      higher('ratio', '  ÷ plain writes', '', '≥ 0.6'),
      ...failures(''),
    ],
  },
  {
    load: 'flood',
    title: 'A flood of increments on new keys',
    warmUps: ['counters', 'counters', 'counters'],
    isSlow: true,
    figures: [
      higher('few', '1,000 callers', '/s'),
      higher('many', '8,000 callers on 30 new clients', '/s'),
      higher('ratio', '  ÷ 1,000 callers', '', '≥ 0.8'),
      ...failures('', '0'),
    ],
  },
  {
    load: 'stall',
    title: 'Longest pause when the coordinator freezes',
    breaksServers: true,
    figures: [
      ...pause('queue', 'a queue: add, take and finish, one caller', '≤ 250'),
      ...pause('ownCounter', 'a counter used through one node, one caller', '≤ 250'),
      ...pause('sharedCounter', 'a counter shared by two nodes, a new call every 10 ms', '≤ 250'),
    ],
  },
  lockPausePart('freeze', 'Locks when the leader or first voter freezes'),
  lockPausePart('kill', 'Locks when the leader or first voter is killed'),
];

export const CONTENTION: readonly TargetMeasurement[] = [...PARTS.map(measurementOf), idleData];
