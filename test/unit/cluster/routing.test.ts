import { expect, test } from 'vitest';
import { routeOf } from '../../../src/cluster/routing.js';
import { infoOf, SELF } from '../../support/cluster-bench.js';

const [KNOWN, FORMER, UNKNOWN] = ['a', 'b', 'c'].map((digit) => digit.repeat(16));
const self = { ...SELF, cluster: 'ours' };
const members = {
  get: (id: string) => (id === 'member' ? { extension: { instance: KNOWN }, formerInstance: FORMER } : undefined),
  hasOtherIdentity: ({ id }) => id === 'rival',
};

function ping(from: string, extension = {}, to = SELF.id) {
  const nodeInfo = infoOf(from, { extension: { incarnation: 1, instance: KNOWN, ...extension } });
  return { type: 'PING', from, to, nodeInfo, messageId: `${UNKNOWN}-1-1` };
}

const sent = (type: string, from: string, instance: string) => ({ type, from, messageId: `${instance}-1-1` });

test.each([
  ['a PING from an unknown node', ping('new'), 'deliver'],
  ['a PING for any node', ping('new', {}, ''), 'deliver'],
  ['a PING for another node, from any sender', ping('rival', { cluster: 'theirs' }, 'former'), 'misdirected'],
  ['another name, whatever the identity', ping('rival', { cluster: 'theirs' }), 'other-name'],
  ['the same name and another identity', ping('rival', { cluster: 'ours' }), 'other-identity'],
  [
    'a description of another node',
    { ...ping('rival', { cluster: 'theirs' }), type: 'SYNC', from: 'member' },
    'deliver',
  ],
  ['a batch from a member', sent('PUTS', 'member', KNOWN), 'deliver'],
  ["a batch from a member's former process", sent('PUTS', 'member', FORMER), 'deliver'],
  ["a batch from another process with a member's id", sent('PUTS', 'member', UNKNOWN), 'stranger'],
  ['a batch whose id names no process', sent('PUTS', 'new', 'older'), 'deliver'],
  ['a single write from an unknown node', sent('PUT', 'new', UNKNOWN), 'deliver'],
  ...['PUTS', 'NEWS', 'LEAVE', 'CONSENT', 'MOVE'].map((type) => [
    `${type} from an unknown node`,
    sent(type, 'new', KNOWN),
    'stranger',
  ]),
])('%s', (_, message, kind) => {
  expect(routeOf(message, self, members).kind).toBe(kind);
});
