import { describe, expect, it } from 'vitest';
import { type LeftBehind, NodeStop, type StepListener, StopSteps } from '../../../src/node/shutdown.js';
import { RecordingLog } from '../../support/ports.js';

const READINESS = { name: 'readiness', state: 'done', detail: 'off' } as const;
const DATA = { name: 'data', state: 'failed', detail: '3 values' } as const;

/** A `NodeStop` whose steps and completion are driven by the test. */
function startStop(): { stop: NodeStop; tell: StepListener; end: (left: LeftBehind) => void; runs: () => number } {
  let runs = 0;
  let tell: StepListener = () => undefined;
  let end: (left: LeftBehind) => void = () => undefined;
  const stop = new NodeStop((onStep) => {
    runs++;
    tell = onStep;
    return new Promise((resolve) => {
      end = resolve;
    });
  });
  return { stop, tell: (step, isLast) => tell(step, isLast), end: (left) => end(left), runs: () => runs };
}

describe('stopping a node', () => {
  it('runs once for all callers, and reports how many values were lost', async () => {
    const { stop, end, runs } = startStop();
    const first = stop.begin();
    expect(stop.begin()).toBe(first);
    end({ values: 3, hadOthers: true });
    await Promise.all([first, stop.stopped]);
    expect([runs(), stop.leftBehind]).toEqual([1, 3]);
  });

  it("counts the only node's values as lost after a drain, but not after a plain stop", async () => {
    const stopped = startStop();
    const drained = startStop();
    const all = [stopped.stop.begin(), drained.stop.begin(() => undefined)];
    for (const { end } of [stopped, drained]) end({ values: 3, hadOthers: false });
    await Promise.all(all);
    expect([stopped.stop.leftBehind, drained.stop.leftBehind]).toEqual([0, 3]);
  });

  it('replays finished steps to a late caller', () => {
    const { stop, tell } = startStop();
    const steps: unknown[] = [];
    void stop.begin();
    tell(READINESS, false);
    void stop.begin((...step) => steps.push(step));
    tell(DATA, true);
    expect(steps).toEqual([
      [READINESS, false],
      [DATA, true],
    ]);
  });

  it('resolves `stopped` even on failure, and reports the error to callers that wait', async () => {
    const stop = new NodeStop(() => Promise.reject(new Error('stuck')));
    void stop.begin();
    await stop.stopped;
    await expect(stop.begin()).rejects.toThrow('stuck');
  });
});

describe('shutdown steps', () => {
  it('are reported once each, and fail if they are cut off', () => {
    const told: string[] = [];
    const steps = new StopSteps(
      new RecordingLog(),
      ({ name, state }, isLast) => void told.push(`${name} ${state}${isLast ? ', the last' : ''}`),
    );
    steps.end('readiness', READINESS);
    steps.end('writes', { state: 'done', detail: '' });
    steps.end('writes', { state: 'failed', detail: '' });
    steps.cutOff();
    steps.cutOff();
    expect(told).toEqual([
      'readiness done',
      'writes done',
      'children failed',
      'data failed',
      'goodbye failed, the last',
    ]);
  });
});
