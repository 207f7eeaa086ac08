import { expect, test } from 'vitest';
import { commandLine } from '../../../src/basics/notice.js';
import { assess } from '../../../src/operations/assessment.js';
import type { NodeFacts } from '../../../src/operations/node-facts.js';

test.each([
  [undefined, 'repram-node du'],
  ['http://b:1/path', 'repram-node du --url http://b:1/path'],
  ['[::1]:2', "repram-node du --url '[::1]:2'"],
  ["b'; true", "repram-node du --url 'b%27; true'"],
])('a command for the URL %s can be pasted into a shell', (url, line) => {
  expect(commandLine('repram-node du', url)).toBe(line);
});

test("passes on no command with shell syntax from another node's report", () => {
  const answer = { url: 'b:1', waiting: 'no seeds', waiting_command: 'repram-node begin; true' };
  const place = { enclave: 'east', state: 'alive' } as const;
  const nodes = [
    { id: 'a', isSelf: true, ...place },
    { id: 'b', isSelf: false, ...place, answer },
  ];
  expect(assess(nodes, 3).tips).toBeUndefined();
});

const BLOCKED = { blocked: { seconds: 60 } };

test.each([
  ['begin --url b:1', 'west', { blocked: { seconds: 5 } }, BLOCKED],
  ['begin --url b:1', 'east', {}, BLOCKED],
  ['begin', 'east', { blocked: { seconds: 5 } }, BLOCKED],
  ['begin --url b:1', 'west', {}, { waiting: 'no seeds', waiting_command: 'repram-node begin' }],
  ['du --url b:1', 'west', {}, { full: true, contents: '1 MiB' }],
  ['status --url b:1', 'east', {}, { voters: { seats: 2, running: ['a', 'b'], canVote: false } }],
])('advises %s for a node in enclave %s', (command, enclave, own, other) => {
  const nodes: NodeFacts[] = [
    { id: 'a', isSelf: true, enclave: 'east', state: 'alive', answer: own },
    { id: 'b', isSelf: false, enclave, state: 'alive', answer: { url: 'b:1', ...other } },
  ];
  const { advice, tips = [] } = assess(nodes, 3);
  expect(advice).toContain(`"repram-node ${command}"`);
  expect(tips.map((tip) => commandLine(tip.command ?? '', tip.url))).toEqual([`repram-node ${command}`]);
});

test('an attached node is not healthy while its parent waits for seeds', () => {
  const place = { enclave: 'east', state: 'alive' } as const;
  const self = { id: 'b', isSelf: true, ...place };
  const members = [{ id: 'a', isSelf: false, ...place, answer: { url: 'a:1', waiting: 'x and y are missing' } }];
  expect(assess([self], 3, { parent: 'a', isCutOff: false, members })).toMatchObject({
    state: 'degraded',
    detail: 'a is not ready (x and y are missing)',
    tips: [{ command: 'repram-node status', url: 'a:1' }],
  });
  expect(assess([self], 3, { parent: 'c', isCutOff: false, members }).state).toBe('healthy');
});
