import { setTimeout as delay } from 'node:timers/promises';
import { mostStartsAnHour } from '../src/operations/healing/plan.js';
import { CLEAR, lineOf } from './lib/figures.js';
import { type HealingPlan, Managers } from './lib/managers.js';
import { runTool } from './lib/usage.js';

const WIDTHS = [7, 20, 9] as const;

/** Renders the group's state as reported by the first manager that answers. */
async function tableOf(managers: Managers): Promise<string> {
  for (const manager of managers.running) {
    const [places, plan] = await Promise.all([managers.placesBy(manager), managers.planBy(manager)]);
    if (places === undefined || plan === undefined) continue;
    const pids = new Map(managers.started.map(({ nodeId, pid }) => [nodeId, String(pid)]));
    const rows = places.map(({ logical_id: id, node_id: nodeId, state }) => {
      return [id, nodeId ?? '', pids.get(nodeId ?? '') ?? '', state];
    });
    const table = [['slot', 'node', 'pid', 'state'], ...rows].map((cells) => lineOf(cells, WIDTHS)).join('\n');
    return `${table}\n\n${planText(plan)}`;
  }
  return 'No managers are left to start replacements.';
}

function planText({ detail, starts }: HealingPlan): string {
  const next = starts.map(({ logical_id: id, by_logical_id: by }) => `${by} starts ${id}`);
  return [detail, ...next].join('; ');
}

const SIZE = 5;
const KILLED = 3;
const HEAL_AFTER = '3s';
const REDRAW_MS = 250;
const HEALED_WITHIN_MS = 120_000;

const KEYS = `k  kill ${KILLED} managers (or run kill -9 PID in another terminal)
r  resume healing after the limit of ${mostStartsAnHour(SIZE)} starts per hour
q  stop all managers and quit`;
const CTRL_C = '\u0003';

const { stdin, stdout } = process;

/** Kills `KILLED` managers chosen at random. */
function killSome(managers: Managers): void {
  const drawn = managers.running.map((manager) => ({ manager, lot: Math.random() })).sort((a, b) => a.lot - b.lot);
  const victims = drawn.slice(0, KILLED).map(({ manager }) => manager);
  managers.kill(...victims);
  if (!stdout.isTTY) stdout.write(`killed ${victims.map(({ nodeId }) => nodeId).join(', ')}\n\n`);
}

/** Interactive mode: redraws the group until the user quits. */
async function show(managers: Managers): Promise<never> {
  stdin.setRawMode(true).on('data', (keys) => {
    if (keys.includes(CTRL_C) || keys.includes('q')) process.exit();
    if (keys.includes('k')) killSome(managers);
    if (keys.includes('r')) void managers.resume();
  });
  for (;;) {
    const table = await tableOf(managers);
    stdout.write(`${CLEAR}${SIZE} managers. If one is missing for ${HEAL_AFTER}, the others start a replacement.\n\n`);
    stdout.write(`${table}\n\n${KEYS}\n`);
    await delay(REDRAW_MS);
  }
}

/** Non-interactive mode: kills some managers and prints each change until the group has healed. */
async function play(managers: Managers): Promise<number> {
  stdout.write(`${await tableOf(managers)}\n\n`);
  killSome(managers);
  const killedMs = performance.now();
  let last = '';
  for (;;) {
    const isComplete = await managers.isComplete();
    const table = await tableOf(managers);
    const seconds = ((performance.now() - killedMs) / 1000).toFixed(1);
    if (table !== last) stdout.write(`after ${seconds} s\n${table}\n\n`);
    last = table;
    if (isComplete) stdout.write(`the group healed after ${seconds} s\n`);
    if (isComplete) return 0;
    if (performance.now() - killedMs > HEALED_WITHIN_MS)
      throw new Error(`the group is still incomplete after ${seconds} s`);
    await delay(REDRAW_MS);
  }
}

async function main(): Promise<number> {
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1));
  const managers = new Managers({ size: SIZE, env: { REPRAM_HEAL_AFTER: HEAL_AFTER } });
  try {
    stdout.write(`starting ${SIZE} managers …\n`);
    await managers.start();
    return stdin.isTTY && stdout.isTTY ? await show(managers) : await play(managers);
  } finally {
    managers.end();
  }
}

await runTool(main);
