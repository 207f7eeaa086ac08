import { beforeEach, describe, expect, it } from 'vitest';
import { MINORITY_CAP_MS, SPREAD_MS } from '../../../../src/tree/transient/attachment.js';
import { candidate, type FakeSubstrate, TransientBench } from '../../../support/transient-bench.js';
import { settle } from '../../../support/virtual-clock.js';

describe('a transient whose parent is cut off', () => {
  let bench: TransientBench;
  let a: FakeSubstrate;

  beforeEach(async () => {
    bench = new TransientBench(['a']);
    a = bench.at('a', { replicas: 3 });
    await bench.start();
    await bench.clock.run(60_000);
    bench.changes.length = 0;
    bench.log.lines.length = 0;
  });

  function report(cutOffFrom: FakeSubstrate['cutOffFrom']): void {
    a.cutOffFrom = cutOffFrom;
    a.view(3);
  }

  it('moves to a node that the parent cannot reach, and resends the writes that have no quorum', async () => {
    const b = bench.at('b', { replicas: 3 });
    const { messageId } = bench.write();
    report([candidate('b')]);
    expect([bench.isCutOff, bench.state, bench.parentId]).toEqual([true, 'moving', 'a']);
    await bench.clock.run(SPREAD_MS);
    expect([bench.isCutOff, bench.state, bench.parentId]).toEqual([false, 'attached', 'b']);
    expect(bench.changes).toMatchObject([
      { kind: 'detached', cause: 'minority' },
      { kind: 'attached', cause: 'minority' },
    ]);
    expect(b.got('put').map(({ message }) => message.messageId)).toEqual([messageId]);
    expect(bench.log.messages('warn')).toEqual([]);
  });

  it('stays, warns once and backs off if no node has a majority, and moves when one has', async () => {
    const b = bench.at('b', { cutOffFrom: [candidate('a')] });
    report([candidate('b')]);
    await bench.clock.run(600_000);
    expect([bench.parentId, a.links.length, bench.transient.status.isParentCutOff]).toEqual(['a', 1, true]);
    expect(bench.log.messages('warn')).toEqual([expect.stringContaining('cut off from the majority')]);
    expect(b.links.length).toBeLessThan(200);
    b.cutOffFrom = undefined;
    await bench.clock.run(MINORITY_CAP_MS);
    expect(bench.parentId).toBe('b');
  });

  it('stops searching if the partition heals during a handshake', async () => {
    const b = bench.at('b', { onHello: 'silent' });
    report([candidate('b')]);
    await bench.clock.run(SPREAD_MS);
    report(undefined);
    expect([bench.isCutOff, bench.state, b.openLinks]).toEqual([false, 'attached', []]);
    await bench.clock.run(60_000);
    expect([bench.parentId, b.links.length]).toEqual(['a', 1]);
  });

  it('accepts a node without a majority once the parent is lost', async () => {
    bench.at('b', { cutOffFrom: [candidate('a')] });
    a.members = [candidate('b')];
    report([candidate('c')]);
    await bench.clock.run(30_000);
    a.reach = 'refused';
    a.link.end();
    await bench.clock.run(2000);
    expect([bench.parentId, bench.isCutOff]).toEqual(['b', true]);
  });

  it('moves to a node that the parent reaches if that node confirms its majority', async () => {
    bench.at('b');
    a.members = [candidate('b')];
    report([candidate('c')]);
    await bench.clock.run(2000);
    expect(bench.parentId).toBe('b');
  });

  it.each(['default', 'other'])('ignores an upstream node on its own side, in enclave %s', async (enclave) => {
    const b = bench.at('b', { isOurs: false, enclave });
    a.members = [candidate('b', { enclave })];
    report([candidate('c')]);
    await bench.clock.run(60_000);
    expect([bench.parentId, bench.isCutOff, bench.changes]).toEqual(['a', true, []]);
    expect(b.links.length).toBeLessThan(30);
  });

  it('moves to an upstream node on the other side', async () => {
    bench.at('b', { isOurs: false });
    report([candidate('b')]);
    await bench.clock.run(SPREAD_MS);
    expect(bench.parentId).toBe('b');
  });

  it('does not wait for unanswered dials if the parent is lost during the search', async () => {
    bench.at('b', { cutOffFrom: [] });
    bench.at('c', { reach: 'silent' });
    a.members = [candidate('b')];
    report([candidate('c')]);
    await bench.clock.run(1000);
    a.reach = 'refused';
    a.link.end();
    await bench.clock.run(1000);
    expect(bench.parentId).toBe('b');
  });

  it('keeps looking after a goodbye, even if the parent regains its majority', async () => {
    report([candidate('b')]);
    a.goodbye();
    report(undefined);
    bench.at('b');
    bench.seeds.push('b');
    await bench.clock.run(5000);
    expect(bench.parentId).toBe('b');
  });
});

describe('a new transient', () => {
  it.each([1, 2, 3, 4])('prefers a node with a majority (seed %i)', async (seed) => {
    const bench = new TransientBench(['a', 'b', 'c'], { seed });
    for (const id of ['a', 'b']) bench.at(id, { cutOffFrom: [] });
    bench.at('c');
    await bench.start();
    expect(bench.changes).toMatchObject([{ kind: 'attached', parent: { id: 'c' } }]);
  });

  it('attaches without delay to a node that has no majority if there is no other', async () => {
    const bench = new TransientBench(['a']);
    bench.at('a', { cutOffFrom: [candidate('b')] });
    await bench.start();
    await settle();
    expect([bench.parentId, bench.isCutOff]).toEqual(['a', true]);
  });

  it('moves to its own enclave even if that has no majority', async () => {
    const bench = new TransientBench(['far']);
    const far = bench.at('far', { enclave: 'other' });
    await bench.start();
    bench.at('a', { cutOffFrom: [] });
    far.view(3, [candidate('a')]);
    far.reach = 'refused';
    await bench.clock.run(60_000);
    expect([bench.parentId, bench.transient.status.reattachments.counts.homeward]).toEqual(['a', 1]);
  });

  it.each([true, false])('stays with a parent that cannot report its state (repram-node: %s)', async (isOurs) => {
    const bench = new TransientBench(['a']);
    bench.at('a', { isOurs, replicas: 3 });
    await bench.start();
    await bench.clock.run(60_000);
    expect([bench.state, bench.isCutOff, bench.changes.length]).toEqual(['attached', false, 1]);
  });
});
