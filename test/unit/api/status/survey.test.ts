import { expect, test } from 'vitest';
import { Survey } from '../../../../src/api/status/survey.js';
import type { NodeAnswer } from '../../../../src/operations/node-answer.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const READY: NodeAnswer = { role: 'substrate', children: [], peers: [] };
const STARTING: NodeAnswer = { ...READY, waiting: 'catching up' };

const member = (arrival: number) => ({ id: 'b', address: { host: 'b.test', port: 8080 }, arrival });

function surveyed() {
  const clock = new VirtualClock();
  /** Each function answers one request. */
  const requests: ((answer: NodeAnswer) => void)[] = [];
  const survey = new Survey(clock, () => new Promise((resolve) => requests.push(resolve)));
  return { clock, requests, survey };
}

test('asks a restarted node at once, and any other node only once per round', async () => {
  const { requests, survey } = surveyed();
  survey.ask([member(1)]);
  requests[0](READY);
  await survey.answered();
  survey.ask([member(1)]);
  expect([requests.length, survey.answerOf('b')]).toEqual([1, READY]);

  survey.ask([member(2)]);
  expect([requests.length, survey.answerOf('b')]).toEqual([2, undefined]);
  requests[1](STARTING);
  await survey.newcomersAnswered();
  expect(survey.answerOf('b')).toEqual(STARTING);
});

test('ignores a late answer from before the restart', async () => {
  const { requests, survey } = surveyed();
  survey.ask([member(1)]);
  survey.ask([member(2)]);
  requests[1](STARTING);
  requests[0](READY);
  await survey.answered();
  expect(survey.answerOf('b')).toEqual(STARTING);
});

test('waits only a second for a newcomer that does not answer', async () => {
  const { clock, survey } = surveyed();
  survey.ask([member(1)]);
  const waiting = survey.newcomersAnswered();
  clock.advance(1000);
  await expect(waiting).resolves.toBeUndefined();
});
