import { expect, test } from 'vitest';
import { lowReplication } from '../../../src/api/status/low-replication.js';
import { tokenGaps } from '../../../src/api/status/token-gaps.js';
import { nodeTable } from '../../../src/cli/cluster/node-table.js';
import { assess, stopWarning } from '../../../src/operations/assessment.js';
import { slotShortage } from '../../../src/operations/child-slots.js';
import { expiryReport } from '../../../src/operations/expiries.js';
import { nextNode } from '../../../src/operations/rollout.js';
import { zoneReport } from '../../../src/operations/zones.js';
import { stepsOf } from '../../support/steps.js';

const SMALL = 60;
const LARGE = 240;
/** Linear work grows four times, and quadratic work up to 16 times. */
const MOST_GROWTH = 5;

/** Builds a healthy cluster. `change` returns the fields that differ for a node, and for its answer. */
function cluster(size: number, change, enclaveSize = size) {
  const ids = Array.from({ length: size }, (_, at) => `n${at}`);
  const seats = Math.min(7, enclaveSize);
  return ids.map((id, at) => {
    const first = at - (at % enclaveSize);
    const { answer, ...parts } = change(at) || {};
    return {
      id,
      isSelf: at === 0,
      address: { host: `${id}.test`, port: 8080 },
      enclave: `e${first}`,
      state: 'alive',
      strikes: 0,
      silentMs: 0,
      ...(at - first < seats && { isVoter: true }),
      ...(at === 0 && { rules: { seats, writesNeedVoters: true, isMixed: false, copies: undefined } }),
      ...parts,
      answer: {
        role: 'substrate',
        children: [],
        peers: ids,
        storage: { values: 1, bytes: at, maxBytes: 1000 },
        slots: { used: 1, free: 1 },
        voters: { list: 'list', seats, running: ids.slice(first, first + seats), canVote: true },
        ...answer,
      },
    };
  });
}

const growthOf = (stepsFor: (size: number) => number): number => stepsFor(LARGE) / stepsFor(SMALL);
const isOther = (at: number): boolean => at >= 12 && at % 2 === 1;

test.each([
  ['one enclave', (size) => cluster(size, () => ({}))],
  ['many enclaves', (size) => cluster(size, () => ({}), 3)],
  [
    'nodes that came back under new ids',
    (size) =>
      cluster(
        size,
        (at) => at % 2 === 1 && at > 7 && { state: 'left', address: { host: `n${at - 1}.test`, port: 8080 } },
      ),
  ],
])('next reads each list of peers once, and is otherwise linear: %s', (_, build) => {
  const growth = growthOf((size) => {
    const nodes = build(size);
    const listed = nodes.filter(({ state }) => state === 'alive').length ** 2;
    return stepsOf(() => [expect(nextNode(nodes, [], 3).ok).toBe(true), stopWarning(nodes, 3)]) - listed;
  });
  expect(growth).toBeLessThan(MOST_GROWTH);
});

const unable = (at) => ({ list: 'list', seats: 7, running: [`n${at}`], canVote: false });
const degraded = (nodes) => expect(assess(nodes, 3).state).toBe('degraded');

test.each([
  ['dead nodes', degraded, (at) => isOther(at) && { state: 'dead' }],
  ['dead nodes in many enclaves', degraded, (at) => isOther(at) && { state: 'dead' }, 3],
  ['nodes that are not ready', degraded, (at) => at > 7 && { answer: { waiting: 'copying', voters: unable(at) } }],
  ['dead managers', degraded, (at) => at > 7 && { state: 'dead', healing: 'under way' }],
  ['dead roots', degraded, (at) => at > 0 && { isRoot: true, ...(at > 7 && { state: 'dead' }) }],
  ['many zones', zoneReport, (at) => ({ zone: `z${at}` })],
  ['certificates that expire', expiryReport, () => ({ answer: { expiring: [{ what: 'ca', seconds: 60 }] } })],
  ['open ports', tokenGaps, (at) => ({ answer: { tokens: { client: at === 0 }, unguarded: [`child${at}`] } })],
  ['a low replication in many enclaves', lowReplication, () => ({ answer: { replication: 1 } }), 3],
  ['no free slots in many enclaves', slotShortage, () => ({ answer: { slots: { used: 1, free: 0 } } }), 3],
])('status is linear with %s', (_, report, change, enclaveSize = undefined) => {
  const growth = growthOf((size) => {
    const nodes = cluster(size, change, enclaveSize);
    return stepsOf(() => expect(report(nodes)).toBeDefined());
  });
  expect(growth).toBeLessThan(MOST_GROWTH);
});

test('the table of nodes is linear', () => {
  const row = (_, at) => ({ id: `n${at}`, address: 'a.test', http_port: 8080, enclave: 'lab', state: 'alive' });
  const growth = growthOf((length) => stepsOf(() => nodeTable(Array.from({ length }, row), true)));
  expect(growth).toBeLessThan(MOST_GROWTH);
});
