// The seeds that CI runs. They are fixed, so that only a change can make CI fail. The soak tries new seeds.
import { CORPUS_NAMES } from './catalogue.js';

interface Run {
  readonly scenario: string;
  readonly seed: number;
}

interface Regression extends Run {
  readonly protects: string;
}

/**
 * Runs that once found a bug, and the case each one covers. A seed reproduces its case only while the scenario is
 * unchanged.
 */
const REGRESSIONS: readonly Regression[] = [
  { scenario: 'mixed', seed: 209, protects: 'a restart with the clock behind' },
  { scenario: 'mixed', seed: 5059, protects: 'a restart of the only seed with the clock behind' },
  {
    scenario: 'mixed',
    seed: 759962875,
    protects: 'a restart with the clock behind, while peers know two different incarnations',
  },
  { scenario: 'mixed', seed: 5030, protects: 'seeds that are all replaced at once' },
  { scenario: 'mixed', seed: 880000316, protects: 'a repeated write as a sign of life' },
  { scenario: 'mixed', seed: 164, protects: 'an address check as a sign of life' },
  { scenario: 'mixed', seed: 116, protects: 'votes that exceed the storage cap' },
  { scenario: 'tree-rough', seed: 2017, protects: 'the quorum count that is sent to children' },
  { scenario: 'tree-rough', seed: 9058, protects: 'a goodbye that arrives after the successor has joined' },
  { scenario: 'healing', seed: 30445, protects: 'a manager about to step down for a manager that is leaving' },
  { scenario: 'moves', seed: 40658, protects: 'a migration target whose last sync partner leaves during catch-up' },
  { scenario: 'tree-rough', seed: 18, protects: 'the return to an enclave that has no majority' },
  { scenario: 'tree-cut-off-2-3', seed: 23, protects: 'a minority that is slow to suspect the last member' },
  { scenario: 'tree-losses', seed: 1655454665, protects: 'values that a transient overwrote while it was detached' },
  { scenario: 'anything', seed: 337, protects: 'two rival voter lists whose voters have all restarted' },
  { scenario: 'anything', seed: 2732, protects: 'voters that wait for the same unreachable member under two lists' },
  { scenario: 'anything', seed: 306, protects: 'a plain write through the only voter that waits for old claims' },
  { scenario: 'anything', seed: 1000, protects: 'quorum reads while a waiting voter is still learning' },
  { scenario: 'anything', seed: 1258, protects: 'the saved list of a node that restarts with changed seeds' },
  { scenario: 'anything', seed: 2375, protects: 'a node that returns with the list from before a merge' },
  { scenario: 'anything', seed: 1412, protects: 'two lists that must not supersede each other' },
  { scenario: 'anything', seed: 62, protects: 'quorum reads while most nodes of a large enclave lack the voters' },
  { scenario: 'anything', seed: 88, protects: 'a node that gets the old address of the only voter' },
  { scenario: 'anything', seed: 82, protects: 'a crash while another voter restarts gracefully' },
  { scenario: 'anything', seed: 85, protects: 'old machines that are switched off one by one' },
  { scenario: 'anything', seed: 231, protects: 'locks on unused keys after a stop of all nodes' },
  { scenario: 'anything', seed: 21, protects: 'the restart of a majority after a stop of all nodes' },
  { scenario: 'mixed', seed: 199, protects: 'a welcome that arrives after its attempt to join has failed' },
  { scenario: 'rough', seed: 13, protects: 'the quorum of a restarted node that has reached only a few voters' },
  { scenario: 'unequal', seed: 87, protects: 'reads on a member that its peers cannot reach' },
  { scenario: 'lying-volunteer', seed: 11, protects: "a sync response with another node's id at the liar's address" },
  { scenario: 'minority', seed: 21, protects: "a new client's first connection that is dropped" },
  { scenario: 'anything', seed: 29, protects: 'a plain write that gets its majority when the list grows' },
  { scenario: 'anything', seed: 34, protects: 'a plain write that gets its majority when the list shrinks' },
  { scenario: 'rough', seed: 4, protects: 'a rival voter whose address another node has taken' },
];

/** Each of these takes 10 to 20 s of CPU time, so only `.ci/full` runs them. */
const SLOW_REGRESSIONS: readonly Regression[] = [
  { scenario: 'addresses', seed: 76, protects: 'a volunteer that moves while one root only hears of it from others' },
  { scenario: 'addresses', seed: 83, protects: 'one "begin" after a power cut, when most seeds have moved' },
  { scenario: 'one-failure-wipe-firewall', seed: 3, protects: 'a wiped member whose seeds all refuse connections' },
  { scenario: 'one-failure-cut-refused', seed: 1, protects: 'purges and offline edits while a node is cut off' },
  {
    scenario: 'one-failure-cut-refused',
    seed: 4,
    protects: 'no false alarm when a member meets the voters one by one',
  },
  { scenario: 'one-failure-crash-loop', seed: 2, protects: 'purges while a member crashes during each of its own' },
  { scenario: 'one-failure-crash-loop', seed: 12, protects: 'purges while the voter list changes every 0.7 s' },
  { scenario: 'one-failure-freeze-loop', seed: 7, protects: 'purges while a member keeps freezing' },
  { scenario: 'one-failure-flap', seed: 1, protects: 'a cache that has missed a deletion' },
  { scenario: 'one-failure', seed: 1717618344, protects: 'offline writes of a member that returns during a purge' },
  { scenario: 'one-failure', seed: 5059, protects: "the majority's purges while a full member leads its own" },
];

/** Every scenario with seed 1, then the regressions. */
export const CORPUS: readonly Run[] = [
  ...CORPUS_NAMES.map((scenario) => ({ scenario, seed: 1 })),
  ...REGRESSIONS.map(({ scenario, seed }) => ({ scenario, seed })),
];

/** The last seed of each random scenario in `.ci/run`, and in `.ci/full`. */
export const LAST_SEEDS: Readonly<Record<string, readonly [usual: number, full: number]>> = {
  mixed: [20, 200],
  rough: [3, 20],
  anything: [20, 100],
  unequal: [30, 100],
  programs: [10, 50],
  minority: [5, 40],
  'lock-races': [8, 60],
  'client-sleeps': [4, 30],
  'node-sleeps': [4, 30],
  jobs: [3, 10],
  'crowded-jobs': [3, 20],
  'queue-upgrade': [4, 20],
  'tree-small': [5, 40],
  purges: [3, 30],
  'one-failure': [2, 15],
  'claims-moves': [5, 20],
  'claims-halves': [5, 20],
  'claims-busy': [5, 20],
  'claims-quiet': [2, 10],
  'careful-operator': [3, 10],
  'lost-machines': [5, 20],
  moves: [3, 10],
  healing: [2, 10],
  'root-lists': [1, 5],
  'open-network': [1, 5],
  'lying-volunteer': [3, 12],
  addresses: [3, 40],
  'slow-link': [2, 3],
  'slow-process': [1, 3],
  'slow-control': [1, 2],
  'slow-disk': [1, 3],
  'slow-disk-idle': [1, 3],
  'slow-disk-control': [1, 2],
  'slow-regions': [1, 3],
  'slow-regions-control': [1, 2],
  'slow-copy-link': [1, 3],
  'slow-copy-cpu': [1, 3],
  'slow-copy-control': [1, 2],
};

/** Returns the runs of one level. The full level has only the runs that the usual level lacks. */
export function ciRuns(level: 'usual' | 'full'): readonly Run[] {
  const isInCorpus = (run: Run): boolean =>
    CORPUS.some(({ scenario, seed }) => scenario === run.scenario && seed === run.seed);
  const further = Object.entries(LAST_SEEDS).flatMap(([scenario, [usual, full]]) => {
    const [after, last] = level === 'usual' ? [0, usual] : [usual, full];
    return Array.from({ length: last - after }, (_, index) => ({ scenario, seed: after + index + 1 }));
  });
  const fixed = level === 'usual' ? CORPUS : SLOW_REGRESSIONS.map(({ scenario, seed }) => ({ scenario, seed }));
  return [...fixed, ...further.filter((run) => !isInCorpus(run))];
}
