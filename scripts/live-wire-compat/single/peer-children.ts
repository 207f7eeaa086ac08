import { eventually } from '../../lib/node-process.js';
import { type CheckFunction, expect, expectEqual, group, passed, skipped } from '../check.js';
import { SOPHOLETH } from '../wire/dialect.js';
import { type ChildRun, childCheck, deliverFromPeer, untilReached } from './nursery.js';
import type { Subject } from './subject.js';

function peerChildCheck(run: ChildRun): CheckFunction<Subject> {
  return async (subject) =>
    subject.dialect === SOPHOLETH ? childCheck(run)(subject) : skipped("only Sopholeth's children are peers too");
}

export const peerChildrenGroup = group<Subject>('Children that are peers too', {
  'child.peer-first: A transient that has joined and answered a probe may attach under the same id (Sopholeth: children)':
    peerChildCheck(async (nursery) => {
      const { subject } = nursery;
      const { answerMs } = subject.timing;
      const peer = await nursery.join('child');
      expect(peer !== undefined, 'the transient has not joined');
      await untilReached(subject, peer);
      const child = await nursery.attach('child');
      await child.untilAcked(child.put(subject.key('peer-first-up'), 'x'), answerMs, subject.nodeId);
      const key = subject.key('peer-first-down');
      expectEqual((await subject.put(key, 'x')).status, 201, 'status of a client write');
      await child.untilPut(key, answerMs);
    }),
  'child.peer-hidden: A transient that joins from behind NAT attaches, and writes flow both ways (Sopholeth: children)':
    peerChildCheck(async (nursery) => {
      const { subject } = nursery;
      const { answerMs } = subject.timing;
      const child = await nursery.attach('hidden', { isHidden: true });
      const up = subject.key('hidden-up');
      child.put(up, 'x');
      await eventually(async () => (await subject.read(up)).status === 200, "the child's write", answerMs);
      const byClient = subject.key('hidden-client');
      expectEqual((await subject.put(byClient, 'x')).status, 201, 'status of a client write');
      await child.untilPut(byClient, answerMs);
      const byPeer = subject.key('hidden-peer');
      await deliverFromPeer(subject, byPeer);
      await child.untilPut(byPeer, answerMs);
      return passed();
    }),
});
