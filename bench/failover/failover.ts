// How long calls and waits pause when the program's own node fails, and that node is also the coordinator.
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { withFolder } from '../../scripts/lib/folder.js';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import type { ClientSetup } from '../clients/orders.js';
import { type Program, type RunningProgram, withRunning } from '../clients/programs.js';
import { withOurNodes } from '../clients/servers.js';
import { PYTHON } from '../clients/targets.js';
import { findLeader } from '../contention/pauses.js';
import type { Figure, Sample, Subject } from '../measurement.js';
import { SERVERS, versionOf } from '../rivals/system.js';
import type { TargetMeasurement } from '../rivals/targets.js';

type Signal = 'SIGKILL' | 'SIGSTOP';

interface User extends Subject, Pick<ClientSetup, 'transport'> {
  readonly script: string;
  readonly usesTransient?: boolean;
}

const JAVASCRIPT = { template: process.execPath, script: fileURLToPath(new URL('./client.js', import.meta.url)) };
const USERS: readonly User[] = [
  { ...JAVASCRIPT, label: 'sessions', transport: 'sessions' },
  { ...JAVASCRIPT, label: 'HTTP only', transport: 'http' },
  { label: 'Python', template: PYTHON, script: 'bench/failover/client.py' },
  { ...JAVASCRIPT, label: 'transient', usesTransient: true },
];

const KINDS = {
  get: 'get',
  put: 'put',
  update: 'update',
  increment: 'increment',
  claim: 'claim and release',
  add: 'add',
  take: 'take and done',
  value: 'wait for a value',
  watch: 'watch',
  turn: 'wait for a lock',
  worker: 'idle worker',
  outcome: 'wait for an outcome',
};

const TARGET_MS = 2000;
/** Longer than a default claim lasts. */
const OBSERVED_SECONDS = 20;
/** A node is frozen for this long before it is killed, so that it dies with calls in flight. */
const IN_FLIGHT_MS = 100;

const FIGURES: readonly Figure[] = [
  ...Object.entries(KINDS).flatMap(([id, title]): Figure[] => [
    { id, title, unit: 'ms', better: 'lower', target: `≤ ${TARGET_MS}`, limit: TARGET_MS },
    { id: `${id}.threw`, title: '  calls that threw', unit: '', better: 'lower' },
  ]),
  { id: 'lost', title: 'held locks that were lost, of ten', unit: '', better: 'lower', target: '0', limit: 0 },
];
const NO_ERRORS: Sample = Object.fromEntries(Object.keys(KINDS).map((id) => [`${id}.threw`, 0]));

/** A transient picks its parent at random, so this starts new ones until one picks `parentPort`. */
async function withTransient<T>(parentPort: number, use: (port: number) => Promise<T>): Promise<T> {
  for (let starts = 0; starts < 30; starts++) {
    const flags = ['--node-id', `transient-${starts}`, '--inbound', 'false', '--peers', `${LOOPBACK}:${parentPort}`];
    const result = await withOurNodes(1, { flags }, async ([port]) => {
      const response = await fetch(`http://${LOOPBACK}:${port}/v1/topology`);
      const { parent } = (await response.json()) as { parent?: { http_port: number } };
      return parent?.http_port === parentPort ? use(port as number) : undefined;
    });
    if (result !== undefined) return result;
  }
  throw new Error('no transient attached to the coordinator');
}

async function observe(programs: readonly RunningProgram[], pid: number, signal: Signal): Promise<readonly Sample[]> {
  // Starting all at once could stall the new node, and clients would leave it before it fails.
  for (const { sample } of programs) await sample({ phase: 'start' });
  process.kill(pid, 'SIGSTOP');
  const [samples] = await Promise.all([
    Promise.all(programs.map(({ sample }) => sample({ phase: 'observe', seconds: OBSERVED_SECONDS }))),
    delay(IN_FLIGHT_MS).then(() => process.kill(pid, signal)),
  ]);
  return samples;
}

/** Returns a sample for each user. They all meet the same failure. */
function runRound(users: readonly User[], signal: Signal, folder: string): Promise<readonly Sample[]> {
  return withOurNodes(SERVERS, { folder }, async (ports, processes) => {
    const pids = processes?.map(({ pid }) => pid);
    const { pid, port, otherPorts: survivors } = await findLeader({ system: 'repram', ports, pids });
    return withTransient(port, (transientPort) => {
      const programOf = ({ label, template, script, transport, usesTransient }: User): Program => ({
        label,
        template,
        command: [template, script],
        setup: { system: 'repram', survivors, transport },
        withServers: (use) => use(usesTransient ? [transientPort] : [port, ...survivors]),
      });
      return withRunning(users.map(programOf), 1, (programs) => observe(programs, pid, signal));
    });
  });
}

function measurementOf(id: string, title: string, signal: Signal): TargetMeasurement {
  return {
    id,
    title,
    rivals: [],
    programs: [PYTHON],
    async run(_, { runs }, takeTurns) {
      const users = USERS.filter(({ template }) => versionOf(template) !== undefined);
      let round: Promise<readonly Sample[]>;
      const run = async (user: User): Promise<Sample> => {
        if (user === users[0]) round = withFolder((folder) => runRound(users, signal, folder));
        return { ...NO_ERRORS, ...(await round)[users.indexOf(user)] };
      };
      const result = await takeTurns({ id, title, figures: FIGURES, run }, users, Math.ceil(runs / 3));
      const rows = result.rows.filter(({ figure, samples }) => figure.target || samples.flat().some(Boolean));
      return { ...result, rows: rows.map((row) => ({ ...row, ratios: [] })) };
    },
  };
}

export const FAILOVER: readonly TargetMeasurement[] = [
  measurementOf('own-freeze', "Longest pause when the program's node freezes", 'SIGSTOP'),
  measurementOf('own-kill', "Longest pause when the program's node is killed", 'SIGKILL'),
];
