import { setTimeout as delay } from 'node:timers/promises';
import { withFolder } from '../../../../scripts/lib/folder.js';
import { eventually } from '../../../../scripts/lib/node-process.js';
import { type Figure, figureOf, NONE } from '../../figures.js';
import { blocksOf, OPERATOR, Operator } from '../../machines/operator.js';
import { Program } from '../../machines/programs.js';
import { Site } from '../../machines/site.js';
import type { Drill, Progress } from '../../options.js';

const PLANNED = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i'].map((letter) => `node-${letter}`);
/** Two are needed. The others show whether the managers start too many. */
const SPARES = ['a', 'b', 'c', 'd'].map((letter) => `${letter}.healed.example.org`);
const WORKS_WITHIN_MS = 30_000;
const RECOVERS_WITHIN_MS = 180_000;
/** Longer than a lock's TTL, so a lock that is no longer renewed shows up as lost. */
const OUTLAST_LOCK_MS = 16_000;
const KILLED = '137';
const LOG_LINES = 15;

export const machines: Drill = {
  name: 'machines',
  title: 'An operator follows the guide to changing machines, under programs that know only the first machine',
  isolated: true,
  run: ({ environment }, progress) =>
    withFolder(async (folder) => {
      if (Object.keys(environment).length > 0) throw new Error('--env does not apply: the guide configures the nodes');
      const site = new Site(folder, [OPERATOR, ...PLANNED, ...SPARES]);
      try {
        return await play(site, progress);
      } catch (error) {
        for (const name of site.names) {
          for (const line of site.lines(name, 'log').slice(-LOG_LINES)) progress(`${name}: ${line}`);
        }
        throw error;
      }
    }),
};

async function play(site: Site, progress: Progress): Promise<readonly Figure[]> {
  const operator = new Operator(site, progress);
  // The guide offers the stricter join policy as an option. The first node must already have it.
  const setUp = blocksOf('Set up', ['node-a']).join('');
  await operator.run(setUp.replace(/^deploy\//m, `echo 'join_policy = "token"' >> node.toml\n$&`));
  await operator.follow('Commands and programs', ['node-a']);
  await operator.run('repram-node put first "from the first machine"');

  const [settings = ''] = blocksOf('Commands and programs', ['node-a']);
  const programs = (['JavaScript', 'Python'] as const).map((name) => new Program(name, site, settings, progress));
  const programsWork = () => Promise.all(programs.map((program) => program.works(WORKS_WITHIN_MS)));
  const outlastLocks = () => delay(OUTLAST_LOCK_MS).then(programsWork);
  try {
    await programsWork();
    await changeMachines(site, operator, programsWork);
    await outlastLocks();
    const planned = tallyFigures(programs, 'while a majority runs');

    const recovery = await loseTwoMachines(site, operator, programs, progress);
    await operator.follow('After healing', ['node-i']);
    await outlastLocks();
    const first = await operator.run('repram-node get first');
    const started = SPARES.filter((name) => site.lines(name, 'log').length > 0);
    const exitCodes = site.names.flatMap((name) => site.lines(name, 'exit-codes'));
    const crashes = exitCodes.filter((code) => code !== '0' && code !== KILLED);
    return [
      ...planned,
      ...recovery,
      ...tallyFigures(programs, 'after healing'),
      figureOf('the first value was lost', '', [first.includes('from the first machine') ? 0 : 1], NONE),
      figureOf('machines that healing started', '', [started.length], { of: 'max', most: 2 }),
      figureOf('nodes that exited with an error', '', [crashes.length], NONE),
    ];
  } finally {
    for (const program of programs) program.stop();
  }
}

/** Makes every change that keeps a majority. Ends with `node-f`, `node-g` and `node-i` as managers. */
async function changeMachines(site: Site, operator: Operator, programsWork: () => Promise<unknown>): Promise<void> {
  const change = async (heading: string, before: readonly string[], added: readonly string[] = []): Promise<void> => {
    for (const name of added) await operator.run(blocksOf('Invite each machine', ['', name]).join(''));
    await operator.follow(heading, [...before, ...added]);
    await programsWork();
  };
  await change('Move a single node', ['node-a'], ['node-b']);
  await change('Grow from one to three', ['node-b'], ['node-c', 'node-d']);
  await change('The machine still runs', ['node-b', 'node-c', 'node-d'], ['node-e']);

  // The programs have had to move to node-b, so its loss hits them.
  await operator.run(blocksOf('Commands and programs', ['node-c']).join(''));
  site.cutPower('node-b');
  await change('The machine is lost', ['node-c', 'node-e', 'node-b'], ['node-f']);

  await operator.run(blocksOf('Commands and programs', ['node-f']).join(''));
  await change('Shrink', ['node-f', 'node-e', 'node-c']);
  // Nobody plays the guide's node-2, so only node-f is left.
  await change('Shrink', ['node-f', '', 'node-e']);
  await change('Grow from one to three', ['node-f'], ['node-g', 'node-h']);

  const [image = '', boot = ''] = blocksOf('Give healed machines a certificate', []);
  await operator.run(image);
  site.write(OPERATOR, 'image/boot', boot);
  await change('Make the nodes managers', ['node-f', 'node-g', 'node-h']);
  await change('The machine still runs', ['node-f', 'node-g', 'node-h'], ['node-i']);
}

/** Leaves only the newest manager running, and does nothing until the group and the programs have recovered. */
async function loseTwoMachines(
  site: Site,
  operator: Operator,
  programs: readonly Program[],
  progress: Progress,
): Promise<readonly Figure[]> {
  progress('node-f and node-g lose power');
  site.cutPower('node-f');
  site.cutPower('node-g');
  const lostMs = performance.now();
  const healed = eventually(
    () => SPARES.filter((name) => site.isRunning(name)).length >= 2,
    'two new machines run',
    RECOVERS_WITHIN_MS,
  );
  const recover = async (program: Program): Promise<Figure> => {
    await program.works(RECOVERS_WITHIN_MS);
    const tookMs = performance.now() - lostMs;
    program.takeTally();
    const target = { of: 'max', most: RECOVERS_WITHIN_MS } as const;
    return figureOf(`${program.language}: works again after two machines are lost`, 'ms', [tookMs], target);
  };
  const [figures] = await Promise.all([Promise.all(programs.map(recover)), healed]);
  await operator.run(blocksOf('Commands and programs', ['node-i']).join(''));
  return figures;
}

function tallyFigures(programs: readonly Program[], when: string): readonly Figure[] {
  return programs.flatMap((program) => {
    const { rounds, failures, pauseMs } = program.takeTally();
    return [
      figureOf(`${program.language}: good rounds ${when}`, '', [rounds]),
      figureOf(`${program.language}: failed calls and lost locks ${when}`, '', [failures], NONE),
      figureOf(`${program.language}: longest pause ${when}`, 'ms', [pauseMs]),
    ];
  });
}
