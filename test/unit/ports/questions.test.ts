import { describe, expect, it, vi } from 'vitest';
import { type QuestionRules, Questions, Silence } from '../../../src/ports/questions.js';
import { StallingClock } from '../../support/stalling-clock.js';
import { VirtualClock } from '../../support/virtual-clock.js';

describe('Questions', () => {
  function create(rules: Partial<QuestionRules<string, string>> = {}) {
    const clock = new VirtualClock();
    const overdue: string[][] = [];
    const questions = new Questions<string, string>(clock, {
      onTimeout: (batch) => overdue.push(batch.map(({ note }) => note)),
      ...rules,
    });
    return { clock, overdue, questions };
  }

  it('match answers in any order, and ignore unknown and repeated ids', async () => {
    const { questions } = create();
    const a = questions.open(100, 'a');
    const b = questions.open(100, 'b');
    questions.settle(99, 'unknown');
    questions.settle(b.id, 'for b');
    questions.fail(b.id, new Error('too late'));
    questions.fail(a.id, new Error('for a'));
    await expect(a.answer).rejects.toThrow('for a');
    expect([await b.answer, questions.size]).toEqual(['for b', 0]);
  });

  it('time out at their own deadlines, once, and stay open', () => {
    const { clock, overdue, questions } = create();
    questions.open(300, 'slow');
    questions.open(100, 'fast');
    questions.open(Number.POSITIVE_INFINITY, 'endless');
    questions.settle(questions.open(50, 'answered').id, '');
    clock.advance(99);
    expect(overdue).toEqual([]);
    clock.advance(1);
    expect(overdue).toEqual([['fast']]);
    clock.advance(200);
    expect([overdue, questions.size, clock.pendingTimers]).toEqual([[['fast'], ['slow']], 3, 0]);
  });

  it('time out together within the slack', () => {
    const { clock, overdue, questions } = create({ slackMs: 50 });
    for (const ms of [100, 150, 151]) questions.open(ms, String(ms));
    clock.advance(1000);
    expect(overdue).toEqual([['100', '150'], ['151']]);
  });

  it('can be extended before and after they time out', () => {
    const { clock, overdue, questions } = create();
    const { id } = questions.open(100, 'a');
    questions.extend(id, 200);
    clock.advance(199);
    expect(overdue).toEqual([]);
    clock.advance(1);
    questions.extend(id, 10);
    clock.advance(10);
    expect(overdue).toEqual([['a'], ['a']]);
  });

  it('do not set a timer per request', () => {
    const { clock, questions } = create();
    const setTimer = vi.spyOn(clock, 'setTimer');
    for (let i = 0; i < 100; i++) {
      questions.settle(questions.open(1000, '').id, '');
      clock.advance(1);
    }
    expect(setTimer).toHaveBeenCalledOnce();
  });

  it('are limited in number and size until they are settled', () => {
    const { questions } = create({ maxCount: 2, maxBytes: 10 });
    const { id } = questions.open(100, '', 6);
    expect([questions.hasRoomFor(4), questions.hasRoomFor(5)]).toEqual([true, false]);
    questions.open(100, '', 1);
    expect(questions.hasRoomFor()).toBe(false);
    questions.settle(id, '');
    questions.settle(id, '');
    expect([questions.hasRoomFor(9), questions.hasRoomFor(10)]).toEqual([true, false]);
  });

  it('leave no timer behind when the connection ends', async () => {
    const { clock, questions } = create();
    const answers = [100, 200].map((ms) => questions.open(ms, '').answer);
    questions.settleAll('closed');
    expect([await Promise.all(answers), clock.pendingTimers]).toEqual([['closed', 'closed'], 0]);
  });
});

describe('Silence', () => {
  function start() {
    const clock = new StallingClock();
    const line = { received: 0 };
    const events: string[] = [];
    const silence = new Silence(clock, {
      ticks: 3,
      nextTickMs: () => 100,
      received: () => line.received,
      onTick: (isQuiet) => events.push(isQuiet ? 'quiet' : 'heard'),
      onSilence: () => events.push('silent'),
    });
    silence.start();
    return { clock, line, events, silence };
  }

  it('is reported once, after enough quiet ticks in a row', () => {
    const { clock, line, events } = start();
    clock.advance(200);
    line.received++;
    clock.advance(1000);
    expect(events).toEqual(['quiet', 'quiet', 'heard', 'quiet', 'quiet', 'silent']);
  });

  it('counts a pause of the process as one tick', () => {
    const { clock, events } = start();
    clock.standStill(10_000);
    clock.advance(100);
    expect(events).toEqual(['quiet']);
  });

  it('ignores a second start, but counts from zero after a stop', () => {
    const { clock, events, silence } = start();
    clock.advance(200);
    silence.stop();
    expect(clock.pendingTimers).toBe(0);
    silence.start();
    clock.advance(200);
    silence.start();
    clock.advance(100);
    expect(events).toEqual(['quiet', 'quiet', 'quiet', 'quiet', 'silent']);
  });
});
