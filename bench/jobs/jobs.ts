// Counters, queues and reading many values. Our nodes have data directories, as in a real cluster.
import { fileURLToPath } from 'node:url';
import { programsWithDataDirs } from '../clients/locks.js';
import { type Program, type RunningProgram, withRunning } from '../clients/programs.js';
import type { Figure, MeasurementResult, Sample } from '../measurement.js';
import { nats } from '../rivals/nats.js';
import { redis } from '../rivals/redis.js';
import type { System } from '../rivals/system.js';
import { type TakeTurns, type TargetConditions, type TargetMeasurement, warmUp } from '../rivals/targets.js';

const CLIENT = [process.execPath, fileURLToPath(new URL('./client.js', import.meta.url))];
/** The number of tasks in a short queue, of idle workers, and of values. */
const THOUSAND = 1000;
/** Calls in a turn with `--seconds 1`. */
const TAKES = 200;
const WAKES = 100;

type Rows = MeasurementResult['rows'];

interface Run extends TargetConditions {
  /** Ours comes first. */
  readonly programs: readonly Program[];
  readonly takeTurns: TakeTurns;
}

function programsOf(systems: readonly System[]): readonly Program[] {
  const rivals = systems
    .filter(({ id }) => id === redis.id)
    .map(({ label, template, withServers }): Omit<Program, 'command'> => {
      return {
        label,
        template,
        setup: { system: 'redis' },
        withServers: (use) => withServers(({ ports }) => use(ports)),
      };
    });
  return [...programsWithDataDirs(systems), ...rivals].map((program) => ({ ...program, command: CLIENT }));
}

function figure(id: string, title: string, unit: Figure['unit'], target?: string): Figure {
  return { id, title, unit, better: unit === '/s' ? 'higher' : 'lower', ...(target && { target }) };
}

/** Warms up, and then measures each program in turn. */
async function rowsOf(
  { programs, takeTurns, runs, loadSeconds, warmUpSeconds }: Run,
  figures: readonly Figure[],
  turn: (seconds: number, program: Program) => Promise<Sample>,
): Promise<Rows> {
  const planOf = (seconds: number) => {
    return { id: jobs.id, title: jobs.title, figures, run: (program: Program) => turn(seconds, program) };
  };
  await takeTurns(warmUp(planOf(warmUpSeconds)), programs, 1);
  return (await takeTurns(planOf(loadSeconds), programs, runs)).rows;
}

/** Like `rowsOf`, but the rivals' cells say "none". */
function ownRowsOf(run: Run, figures: readonly Figure[], turn: (seconds: number) => Promise<Sample>): Promise<Rows> {
  return rowsOf(run, figures, async (seconds, program) => (program === run.programs[0] ? turn(seconds) : {}));
}

/** Starts a fresh cluster of our nodes. */
function withOurs({ programs }: Run, use: (measure: RunningProgram['measure']) => Promise<Rows>): Promise<Rows> {
  return withRunning(programs.slice(0, 1), 1, async ([ours]) => (ours ? use(ours.measure) : []));
}

function rates(run: Run): Promise<Rows> {
  const figures = [
    figure('oneCaller', 'one counter, one caller', '/s', '≥ 1× NATS'),
    figure('manyCallers', 'one counter, 64 callers in 8 clients', '/s', '≥ 0.5× Redis'),
  ];
  return withRunning(run.programs, 1, (running) =>
    rowsOf(run, figures, async (seconds, program) => {
      const { measure } = running[run.programs.indexOf(program)] as RunningProgram;
      const increment = (callers: number): Promise<number> => measure({ load: 'increment', size: seconds, callers });
      return {
        oneCaller: await increment(1),
        manyCallers: program.setup.system === 'nats' ? undefined : await increment(64),
      };
    }),
  );
}

/** Each queue has its own cluster. Otherwise a cost that grows with the whole store would slow both equally. */
function backlogs(run: Run): Promise<Rows> {
  const backlog = Math.ceil(run.keys / 10);
  const figures = [
    figure('takeShort', 'take with 1,000 tasks waiting', 'ms'),
    figure('takeLong', `take with ${backlog.toLocaleString('en')} tasks waiting`, 'ms'),
    figure('takeRatio', '  ÷ with 1,000', '', '≤ 2'),
  ];
  return withOurs(run, (short) =>
    withOurs(run, async (long) => {
      await long({ load: 'add', size: backlog, callers: 256 });
      await short({ load: 'add', size: THOUSAND, callers: 256 });
      // Filling has warmed up one cluster more than the other, which would flatter the ratio.
      for (const measure of [long, short]) {
        for (const load of ['add', 'finishOne'] as const)
          await measure({ load, size: Math.ceil(backlog / 10), callers: 64 });
      }
      return ownRowsOf(run, figures, async (seconds) => {
        const order = { load: 'take', size: seconds * TAKES } as const;
        const takeShort = await short(order);
        const takeLong = await long(order);
        return { takeShort, takeLong, takeRatio: takeLong / takeShort };
      });
    }),
  );
}

function idleWorkers(run: Run): Promise<Rows> {
  const figures = [
    figure('idleVotes', '1,000 idle workers: keys voted on in 5 s', '', '0'),
    figure('wake', '  from calling add until one has the task', 'ms', '≤ 10'),
  ];
  return withOurs(run, async (measure) => {
    const idleVotes = await measure({ load: 'idle', size: THOUSAND });
    return ownRowsOf(run, figures, async (seconds) => ({
      idleVotes,
      wake: await measure({ load: 'wake', size: seconds * WAKES }),
    }));
  });
}

function manyValues(run: Run): Promise<Rows> {
  const figures = [
    figure('list', '1,000 values: one listing', 'ms'),
    figure('reads', '  single reads, one at a time', 'ms'),
    figure('parallelReads', '  single reads, 64 at a time', 'ms'),
  ];
  return withOurs(run, async (measure) => {
    await measure({ load: 'putValues', size: THOUSAND });
    return ownRowsOf(run, figures, async () => ({
      list: await measure({ load: 'listValues', size: THOUSAND }),
      reads: await measure({ load: 'readValues', size: THOUSAND }),
      parallelReads: await measure({ load: 'readValues', size: THOUSAND, callers: 64 }),
    }));
  });
}

export const jobs: TargetMeasurement = {
  id: 'jobs',
  title: 'JavaScript clients, counters and queues, with data directories',
  rivals: [nats, redis],
  async run(systems, conditions, takeTurns) {
    const run: Run = { ...conditions, programs: programsOf(systems), takeTurns };
    const parts: Rows[] = [];
    for (const part of [rates, backlogs, idleWorkers, manyValues]) parts.push(await part(run));
    return { id: jobs.id, title: jobs.title, subjects: run.programs, rows: parts.flat() };
  },
};
