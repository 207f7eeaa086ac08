import { expect, test } from 'vitest';
import { withUrl } from '../../../src/operations/advised-commands.js';
import { assess, type NodeFacts } from '../../../src/operations/assessment.js';

test('adds a URL only to commands that ask a node and have none', () => {
  const kept = '"repram-node mcp", "repram-node begin --url b:1"';
  expect(withUrl(`"repram-node du", ${kept}`, '[::1]:2')).toBe(`"repram-node du --url '[::1]:2'", ${kept}`);
});

const BLOCKED = { blocked: { seconds: 60 } };

test.each([
  ['begin --url b:1', 'west', { blocked: { seconds: 5 } }, BLOCKED],
  ['begin --url b:1', 'east', {}, BLOCKED],
  ['begin', 'east', { blocked: { seconds: 5 } }, BLOCKED],
  ['du --url b:1', 'west', {}, { full: true, contents: '1 MiB' }],
  ['status --url b:1', 'east', {}, { voters: { seats: 2, running: ['a', 'b'], canVote: false } }],
])('advises %s for a node in enclave %s', (command, enclave, own, other) => {
  const nodes: NodeFacts[] = [
    { id: 'a', isSelf: true, enclave: 'east', state: 'alive', answer: own },
    { id: 'b', isSelf: false, enclave, state: 'alive', answer: { url: 'b:1', ...other } },
  ];
  expect(assess(nodes, 3).advice).toContain(`"repram-node ${command}"`);
});
