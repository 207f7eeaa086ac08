import { CLI } from '../../../../scripts/lib/node-process.js';
import { UsageError } from '../../../../scripts/lib/usage.js';
import { errorText } from '../../../../src/basics/error.js';
import { ChangeFixtures } from '../../changes/stage.js';
import { figureOf, NONE } from '../../figures.js';
import { Choices } from '../../history/choices.js';
import { judge } from '../../history/verdict.js';
import type { Drill } from '../../options.js';
import { VOLUNTEERS } from '../../upgrade/open-network.js';
import { loadRelease } from '../../upgrade/release.js';
import { ReleaseChanges } from '../../upgrade/releases.js';

export const upgrade: Drill = {
  name: 'upgrade',
  title: 'An upgrade from the previous release and back, while clients use locks, values, queues and counters',
  isolated: false,
  async run(options, progress, print) {
    if (options.former === undefined) throw new UsageError('the upgrade drill needs --former PATH');
    progress(`seed ${options.seed}`);
    const former = await loadRelease('the previous release', options.former);
    const current = await loadRelease('this build', CLI);
    const choices = new Choices(options.seed);
    const [up, down] = choices.oneOf([
      ['stop', 'kill'],
      ['kill', 'stop'],
    ] as const);
    const stage = await ChangeFixtures.open(options.nodes + (options.open ? VOLUNTEERS : 0));
    const changes = new ReleaseChanges(stage, options, choices, progress);
    let failedSteps = 0;
    try {
      await changes.start(former);
      await changes.roll(former, current, print);
      if (!options.open) {
        await changes.restartAll(current, up);
        await changes.restartAll(former, down);
      }
    } catch (error) {
      // The history is still checked, because a wrong answer may explain the failure.
      print(`Stopping the run: ${errorText(error)}`);
      failedSteps += 1;
    } finally {
      await changes.end();
      stage.close();
    }
    const { operations, nowMs } = changes.recorder;
    return [
      figureOf('steps that failed', '', [failedSteps], NONE),
      ...changes.figures,
      ...judge(operations, nowMs / 1000, print),
    ];
  },
};
