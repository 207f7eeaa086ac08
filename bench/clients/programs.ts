// Runs the same calls through each system's own client library, in a process of its own.
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { EXISTING_KEYS, NewKeys } from '../keys.js';
import type { MeasurementPlan, MeasurementResult, Sample, Subject } from '../measurement.js';
import { bound } from '../rivals/system.js';
import { type TakeTurns, type TargetConditions, warmUp } from '../rivals/targets.js';
import {
  type ClientOrder,
  type ClientSetup,
  type ContentionOrder,
  type FailoverOrder,
  isRead,
  type JobOrder,
} from './orders.js';
import type { UsePorts } from './servers.js';

/** A client program and the servers that it talks to. */
export interface Program extends Subject {
  readonly command: readonly string[];
  readonly setup: Omit<ClientSetup, 'ports'>;
  withServers<T>(use: UsePorts<T>): Promise<T>;
}

export interface CallRow extends Pick<ClientOrder, 'call' | 'atOnce'> {
  readonly title: string;
  readonly target: string;
  /** About as many calls as the slower system makes in a second. */
  readonly perSecond: number;
}

export interface RunningProgram extends Subject {
  readonly newKeys: NewKeys;
  rateOf(order: ClientOrder): Promise<number>;
  sample(order: ContentionOrder | FailoverOrder): Promise<Sample>;
  measure(order: JobOrder): Promise<number>;
}

/** Measures each row for all programs in turn. Reads come first, before the new keys fill the stores. */
export function measureCalls(
  programs: readonly Program[],
  rows: readonly CallRow[],
  { runs, loadSeconds, warmUpSeconds }: TargetConditions,
  takeTurns: TakeTurns,
): Promise<MeasurementResult['rows']> {
  return withRunning(programs, (runs + 1) * 2, async (running) => {
    for (const { rateOf } of running) await rateOf({ call: 'put', atOnce: 64, ...EXISTING_KEYS });
    const results = new Map<CallRow, MeasurementResult>();
    for (const row of rows.toSorted((a, b) => Number(isRead(b.call)) - Number(isRead(a.call)))) {
      await takeTurns(warmUp(planOf(row, warmUpSeconds)), running, 1);
      results.set(row, await takeTurns(planOf(row, loadSeconds), running, runs));
    }
    return rows.flatMap((row) => results.get(row)?.rows ?? []);
  });
}

function planOf({ call, atOnce, title, target, perSecond }: CallRow, seconds: number): MeasurementPlan<RunningProgram> {
  const id = title.replace(/\W+/g, '.');
  return {
    id,
    title,
    figures: [{ id, title, unit: '/s', better: 'higher', target }],
    run: async ({ newKeys, rateOf }) => {
      const keys = isRead(call) ? { first: 0, count: seconds * perSecond } : newKeys.take(seconds * perSecond);
      return { [id]: await rateOf({ call, atOnce, ...keys }) };
    },
  };
}

/** @param loads how many loads share the new keys */
export function withRunning<T>(
  [program, ...others]: readonly Program[],
  loads: number,
  use: (running: readonly RunningProgram[]) => Promise<T>,
): Promise<T> {
  if (program === undefined) return use([]);
  return program.withServers(async (ports, processes) => {
    const pids = processes?.map(({ pid }) => pid);
    const { label, template, command, setup } = program;
    const [file = '', ...args] = bound([...command, JSON.stringify({ ...setup, ports, pids })]);
    const env = { ...process.env, NODE_EXTRA_CA_CERTS: setup.secure?.caFile, PYTHONDONTWRITEBYTECODE: '1' };
    const child = spawn(file, args, { env, stdio: ['pipe', 'pipe', 'inherit'] });
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    child.stdin.on('error', () => undefined);
    const send = async (order: object): Promise<string> => {
      child.stdin.write(`${JSON.stringify(order)}\n`);
      const { done, value } = await lines.next();
      if (done) throw new Error(`the client of ${label} has exited`);
      return value;
    };
    const ask = async (order: ClientOrder | JobOrder): Promise<number> => Number(await send(order));
    const sample = async (order: object): Promise<Sample> => JSON.parse(await send(order)) as Sample;
    try {
      const own = { label, template, newKeys: new NewKeys(loads), rateOf: ask, measure: ask, sample };
      return await withRunning(others, loads, (running) => use([own, ...running]));
    } finally {
      child.kill('SIGKILL');
    }
  });
}
