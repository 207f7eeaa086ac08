import { setTimeout as delay } from 'node:timers/promises';
import { concurrently } from '../../../../scripts/lib/concurrently.js';
import { type Manager, Managers } from '../../../../scripts/lib/managers.js';
import { eventually } from '../../../../scripts/lib/node-process.js';
import { figureOf, NONE, showMs } from '../../figures.js';
import type { Drill } from '../../options.js';

const MINUTE_MS = 60_000;
const LOOK_MS = 20;
/** How long to wait after healing, so that a surplus manager can step down and any late duplicate can appear. */
const SETTLE_MS = 10_000;
/** How many groups heal in parallel. They spend most of their time waiting. */
const WIDTH = 3;

/** A test case: which managers survive, and what goes wrong while the others are replaced. */
interface HealCase {
  readonly title: string;
  readonly size: number;
  readonly survivors: readonly number[];
  /** See `ManagersOptions`. */
  readonly provisioner?: string;
  /** Picks a manager to kill as soon as the first replacement starts. */
  readonly victim?: (managers: Managers, started: Manager) => Manager | undefined;
}

interface Healed {
  readonly completeMs: number | undefined;
  /** The number of managers started, minus the number that needed replacing. */
  readonly surplus: number;
  /** The difference between the actual and desired number of managers, after the group has settled. */
  readonly excess: number;
  /** What each manager reported, if the group didn't heal in time. */
  readonly reports: readonly string[];
}

function left(size: number, ...survivors: readonly number[]): HealCase {
  const places = survivors.map((place) => `L${place}`).join(' ');
  return { title: `${size} managers, ${places} left: healed`, size, survivors };
}

/**
 * For three managers, tests every combination of survivors. For five managers, tests one case each with 1 to 4
 * survivors.
 */
const CASES: readonly HealCase[] = [
  ...[[1], [2], [3], [1, 2], [1, 3], [2, 3]].map((survivors) => left(3, ...survivors)),
  ...[[5], [2, 4], [1, 3, 5], [2, 3, 4, 5]].map((survivors) => left(5, ...survivors)),
];

const DISTURBED = { size: 5, survivors: [4, 5] } as const;
const FIRST_START = '[ "$1" = start ] && first';
const DISTURBANCES: readonly HealCase[] = [
  { title: 'a survivor is killed during a replacement', victim: ({ running }: Managers) => running.at(-1) },
  { title: 'the first replacement is killed immediately', victim: (_: Managers, started: Manager) => started },
  { title: 'the provisioner fails once per slot', provisioner: `if ${FIRST_START}; then exit 1; fi; work "$1"` },
  {
    title: 'the provisioner hangs once per slot',
    provisioner: `if ${FIRST_START}; then exec sleep 30; fi; work "$1"`,
  },
  {
    title: 'the provisioner returns late once per slot',
    provisioner: `work "$1"; if ${FIRST_START}; then exec sleep 30; fi`,
  },
  {
    title: 'the provisioner starts two managers per slot',
    provisioner: `work "$1"; if ${FIRST_START}; then work start; fi`,
  },
].map((disturbance) => ({ ...DISTURBED, ...disturbance }));

function healing(
  names: Pick<Drill, 'name' | 'title'>,
  cases: readonly HealCase[],
  withinMs: number,
  counted: { readonly what: 'surplus' | 'excess'; readonly title: string },
  env: Readonly<Record<string, string>> = {},
): Drill {
  return {
    ...names,
    isolated: false,
    async run({ runs, environment }, progress) {
      const healed = cases.map((): Healed[] => []);
      await concurrently(runs * cases.length, WIDTH, async (index) => {
        const at = index % cases.length;
        const found = cases[at];
        if (found === undefined) return;
        const one = await healOnce(found, withinMs, { ...env, ...environment });
        healed[at]?.push(one);
        progress(`${found.title}: ${showMs(one.completeMs)}`);
        for (const report of one.reports) progress(`  ${report}`);
      });
      const times = cases.map(({ title }, at) => {
        const values = (healed[at] ?? []).map(({ completeMs }) => completeMs);
        return figureOf(title, 'ms', values, { of: 'max', most: withinMs });
      });
      const counts = healed.flat().map((one) => one[counted.what]);
      return [...times, figureOf(counted.title, '', counts, NONE)];
    },
  };
}

export const heal: Drill = healing(
  { name: 'heal', title: 'Some managers of a group are killed, and the survivors replace them' },
  CASES,
  5 * MINUTE_MS,
  { what: 'surplus', title: 'surplus managers started' },
);

/** Uses short timeouts by default, because the drill has to wait for a hanging provisioner to time out. */
export const healDisturbed: Drill = healing(
  { name: 'heal-disturbed', title: '3 of 5 managers are killed, and something goes wrong while they are replaced' },
  DISTURBANCES,
  3 * MINUTE_MS,
  { what: 'excess', title: `surplus or missing managers ${SETTLE_MS / 1000} s later` },
  { REPRAM_HEAL_AFTER: '2s', REPRAM_HEAL_TIMEOUT: '5s' },
);

async function healOnce(
  { size, survivors, provisioner, victim }: HealCase,
  withinMs: number,
  env: Readonly<Record<string, string>>,
): Promise<Healed> {
  const managers = new Managers({ size, env, ...(provisioner !== undefined && { provisioner }) });
  try {
    await managers.start();
    const before = new Set(managers.started.map(({ nodeId }) => nodeId));
    const killed = managers.running.filter(({ logicalId }) => !survivors.includes(Number(logicalId.slice(1))));
    managers.kill(...killed);
    const sinceMs = performance.now();
    if (victim !== undefined) {
      const next = (): Manager | undefined => managers.started.find(({ nodeId }) => !before.has(nodeId));
      await eventually(next, 'the first replacement to start', withinMs, LOOK_MS);
      managers.kill(...[victim(managers, next() as Manager)].filter((found) => found !== undefined));
    }
    const inTime = await managers.complete(withinMs).catch(() => undefined);
    const completeMs = inTime === undefined ? undefined : performance.now() - sinceMs;
    const surplus = managers.started.length - size - killed.length;
    const reports =
      inTime === undefined ? await Promise.all(managers.running.map((each) => reportOf(managers, each))) : [];
    await delay(SETTLE_MS);
    return { completeMs, surplus, excess: Math.abs(managers.running.length - size), reports };
  } finally {
    managers.end();
  }
}

async function reportOf(managers: Managers, manager: Manager): Promise<string> {
  const plan = await managers.planBy(manager);
  const places = (await managers.placesBy(manager)) ?? [];
  const slots = places.map((place) => `${place.node_id ?? place.logical_id} ${place.state}`);
  return `${manager.nodeId}: ${plan?.detail ?? 'no answer'}; slots: ${slots.join(', ')}`;
}
