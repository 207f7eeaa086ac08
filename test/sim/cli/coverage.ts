// The runs that `npm run sim:coverage` measures. They share this process, because a killed worker saves no coverage.
import { parseFlags, parseWhole, runTool } from '../../../scripts/lib/usage.js';
import { anything } from '../scenarios/anything/anything.js';
import { CATALOGUE } from '../scenarios/catalogue.js';
import { CORPUS } from '../scenarios/ci-runs.js';
import { CLAIMS } from '../scenarios/claims.js';
import { jobs } from '../scenarios/jobs/jobs.js';
import { runScenario, type Scenario } from '../scenarios/scenario.js';
import { judged } from './expectation.js';
import { replayCommand } from './outcome.js';

const HELP = `npm run sim:coverage [-- options]

Shows which branches of voting, replication, counters and queues the simulation reaches. Takes several minutes, and
downloads c8. Open coverage/index.html for the result. V8 counts no branches inside code that never ran, so look at the
missed lines too.

  --seeds N         Run seeds 1 to N of anything, claims-* and jobs (default: 12)
  --quick           Omit seed 1 of the other scenarios, and the regression seeds
  -h, --help        Show this help
`;

async function main(args: readonly string[]): Promise<number> {
  const {
    seeds = '12',
    quick = false,
    help = false,
  } = parseFlags(args, {
    seeds: { type: 'string' },
    quick: { type: 'boolean' },
    help: { type: 'boolean', short: 'h' },
  });
  if (help) {
    process.stdout.write(HELP);
    return 0;
  }
  const lastSeed = parseWhole('seeds', seeds, { max: 100_000 });
  const runs = quick ? [] : [...CORPUS];
  for (let seed = quick ? 1 : 2; seed <= lastSeed; seed++)
    for (const { name } of [anything, ...CLAIMS, jobs]) runs.push({ scenario: name, seed });
  let failed = 0;
  for (const { scenario, seed } of runs) {
    const report = await runScenario(CATALOGUE.get(scenario) as Scenario, seed);
    const { failure } = judged({ ...report, failure: report.violation, realMs: 0 });
    if (failure === undefined) continue;
    failed++;
    process.stdout.write(`${failure.invariant}: ${replayCommand(report)}\n`);
  }
  process.stdout.write(`${runs.length - failed} of ${runs.length} runs passed\n`);
  return failed === 0 ? 0 : 1;
}

await runTool(main);
