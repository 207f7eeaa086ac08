// Locks and creates beside plain writes, and how fast new processes warm up. Our nodes have data directories.
import { withFolder } from '../../scripts/lib/folder.js';
import type { Figure, MeasurementPlan, Sample } from '../measurement.js';
import { nats } from '../rivals/nats.js';
import { SERVERS, type System } from '../rivals/system.js';
import { type TargetMeasurement, warmUp } from '../rivals/targets.js';
import type { ClientOrder } from './orders.js';
import { type Program, type RunningProgram, withRunning } from './programs.js';
import { withOurNodes } from './servers.js';
import { jsPrograms } from './targets.js';

export function programsWithDataDirs(systems: readonly System[]): readonly Program[] {
  return jsPrograms(systems, undefined, (use) => withFolder((folder) => withOurNodes(SERVERS, { folder }, use)));
}

interface LockRow extends Pick<ClientOrder, 'call' | 'atOnce'> {
  readonly title: string;
  /** Calls in a turn with `--seconds 1`. */
  readonly count: number;
  readonly target?: string;
  /** The target for the ratio to the same system's plain write. */
  readonly ownTarget?: string;
}

/** A plain write comes before the rows that are compared with it. */
const ROWS: readonly LockRow[] = [
  { title: 'write, 64 at a time', call: 'put', atOnce: 64, count: 2560 },
  { title: 'create for an hour, 64 at a time', call: 'create', atOnce: 64, count: 2560, ownTarget: '≥ 0.7' },
  { title: 'create for 30 s, 64 at a time', call: 'createBrief', atOnce: 64, count: 2560, ownTarget: '≥ 0.7' },
  { title: 'write, one at a time', call: 'put', atOnce: 1, count: 512 },
  {
    title: 'create for an hour, one at a time',
    call: 'create',
    atOnce: 1,
    count: 256,
    target: '≥ 1× NATS',
    ownTarget: '≥ 0.8',
  },
  { title: 'create for 30 s, one at a time', call: 'createBrief', atOnce: 1, count: 512, ownTarget: '≥ 0.8' },
  { title: 'take and release a lock, one caller', call: 'lock', atOnce: 1, count: 256, target: '≥ 1× NATS' },
];

function idOf({ call, atOnce }: Pick<LockRow, 'call' | 'atOnce'>): string {
  return `locks.${call}.${atOnce}`;
}

function figuresOf(row: LockRow): readonly Figure[] {
  const { title, target, ownTarget } = row;
  const rate: Figure = { id: idOf(row), title, unit: '/s', better: 'higher', ...(target && { target }) };
  const ratio: Figure = { id: `${rate.id}.own`, title: '  ÷ its own plain write', unit: '', better: 'higher' };
  return row.call === 'put' ? [rate] : [rate, { ...ratio, ...(ownTarget && { target: ownTarget }) }];
}

/** Each turn covers all rows, so that a ratio compares rates from the same few seconds. */
function planOf(seconds: number): MeasurementPlan<RunningProgram> {
  return {
    id: locks.id,
    title: locks.title,
    figures: ROWS.flatMap(figuresOf),
    run: async ({ newKeys, rateOf }) => {
      const sample: Record<string, number> = {};
      for (const { call, atOnce, count } of ROWS) {
        const id = idOf({ call, atOnce });
        const rate = await rateOf({ call, atOnce, ...newKeys.take(seconds * count) });
        sample[id] = rate;
        sample[`${id}.own`] = rate / (sample[idOf({ call: 'put', atOnce })] ?? Number.NaN);
      }
      return sample;
    },
  };
}

export const locks: TargetMeasurement = {
  id: 'locks',
  title: 'JavaScript clients, locks and creates, with data directories',
  rivals: [nats],
  run: (systems, { runs, loadSeconds, warmUpSeconds }, takeTurns) =>
    withRunning(programsWithDataDirs(systems), (runs + 1) * ROWS.length, async (running) => {
      await takeTurns(warmUp(planOf(warmUpSeconds)), running, 1);
      return takeTurns(planOf(loadSeconds), running, runs);
    }),
};

/** Each stage writes for one second, one write at a time. `before` is the uncounted load that precedes it. */
const STAGES = [
  { id: 'warming.first', title: 'in the first second', before: { atOnce: 1, count: 0 } },
  { id: 'warming.second', title: 'in the 2nd second', before: { atOnce: 1, count: 0 } },
  { id: 'warming.fifth', title: 'in the 5th second', before: { atOnce: 1, seconds: 2 } },
  { id: 'warming.tenth', title: 'in the 10th second', before: { atOnce: 1, seconds: 4 } },
  { id: 'warming.warm', title: 'after 30,000 more writes', before: { atOnce: 64, count: 30_000 } },
] as const;
/** More keys than any load of a stage uses. */
const KEYS_PER_LOAD = 1_000_000;

async function measureStages({ rateOf }: RunningProgram): Promise<Sample> {
  const sample: Record<string, number> = {};
  let loads = 0;
  const write = (load: Pick<ClientOrder, 'atOnce'> & Partial<ClientOrder>): Promise<number> =>
    rateOf({ call: 'put', first: KEYS_PER_LOAD * loads++, count: KEYS_PER_LOAD, ...load });
  for (const { id, before } of STAGES) {
    await write(before);
    sample[id] = await write({ atOnce: 1, seconds: 1 });
  }
  return sample;
}

/** Every turn starts new servers and a new client. */
export const warming: TargetMeasurement = {
  id: 'warming',
  title: 'JavaScript clients, new processes, writes one at a time',
  rivals: [nats],
  run(systems, { runs }, takeTurns) {
    const figures = STAGES.map(({ id, title }): Figure => ({ id, title, unit: '/s', better: 'higher' }));
    const run = (program: Program): Promise<Sample> =>
      withRunning([program], 1, async ([running]) => (running ? measureStages(running) : {}));
    return takeTurns({ id: warming.id, title: warming.title, figures, run }, programsWithDataDirs(systems), runs);
  },
};
