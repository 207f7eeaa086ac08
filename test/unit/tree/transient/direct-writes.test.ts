import { expect, test } from 'vitest';
import { resolvable } from '../../../../src/basics/promises.js';
import { writeIdOf } from '../../../../src/basics/version.js';
import { Composer } from '../../../../src/gossip/peers/composer.js';
import { entry } from '../../../support/entries.js';
import { CHILD, candidate, TransientBench } from '../../../support/transient-bench.js';
import { settle } from '../../../support/virtual-clock.js';

const FULL = { kind: 'rejected', status: 500 } as const;

/** Attaches to `a`, which runs Sopholeth. `answers` has each member's outcomes, in order. Then it answers 200. */
async function attached(members = ['b', 'c'], answers = {}) {
  const bench = new TransientBench(['a']);
  const parent = bench.at('a', { isOurs: false, isSopholeth: true, members: members.map((id) => candidate(id)) });
  bench.transport.onSend = ({ host }) => answers[host.replace('.test', '')]?.shift() ?? { kind: 'ok' };
  await bench.start();
  const composer = new Composer({ clusterMs: () => bench.clock.nowMs() }, CHILD);
  let logical = 0;
  const store = (key, text, origin) => {
    const held = { ...entry(bench.clock.nowMs(), { key, text }) };
    held.version = { ms: bench.clock.nowMs(), logical: logical++, origin };
    bench.replica.store.put(held);
    return held;
  };
  const write = (key = 'k', text = 'x', isDraft = false) => {
    const held = store(key, text, CHILD.id);
    const written = { outcome: undefined, version: held.version };
    const done = (outcome) => Object.assign(written, { outcome });
    bench.transient.write(composer.put(key, held.bytes, held.ttlSeconds, held.version), held, done, isDraft);
    return written;
  };
  const sentTo = (id) =>
    bench.transport.sent.filter(({ to }) => to.host === `${id}.test`).map(({ message }) => message);
  const textsAt = (id) => sentTo(id).map(({ data }) => Buffer.from(data).toString());
  return { bench, parent, store, write, sentTo, textsAt };
}

test('a write goes to every member over HTTP, and not over the socket', async () => {
  const { parent, write, textsAt } = await attached();
  const written = write();
  await settle();
  expect(['a', 'b', 'c'].map(textsAt)).toEqual([['x'], ['x'], ['x']]);
  expect([written.outcome, parent.got('put')]).toEqual(['quorum', []]);
});

test('a write that only one of three members has taken stays unconfirmed', async () => {
  const { bench, write } = await attached(['b', 'c'], { b: [FULL], c: [FULL] });
  const written = write();
  await bench.clock.run(6000);
  expect(written.outcome).toBe('pending');
});

test('no member gets the same message id twice, but the version stays', async () => {
  const { bench, write, sentTo } = await attached([], { a: [{ kind: 'timeout' }, FULL] });
  const { version } = write();
  await bench.clock.run(30_000);
  expect(new Set(sentTo('a').map(({ messageId }) => messageId)).size).toBe(3);
  expect(sentTo('a').map((put) => writeIdOf(put)?.version)).toEqual([version, version, version]);
  expect(bench.transient.status.outbox.writes).toBe(0);
});

test('the writes of one key reach a member one after the other', async () => {
  const first = resolvable();
  const { write, textsAt } = await attached(['b', 'c'], { c: [first.promise] });
  write('k', 'one');
  write('k', 'two');
  write('other', 'three');
  await settle();
  expect(textsAt('c')).toEqual(['one', 'three']);
  first.resolve({ kind: 'ok' });
  await settle();
  expect(textsAt('c')).toEqual(['one', 'three', 'two']);
});

test("a member that was away gets what it missed, except for what another node's write has replaced", async () => {
  const { bench, store, write, textsAt } = await attached(['b', 'c'], { c: [{ kind: 'refused' }] });
  write('replaced', 'old');
  await settle();
  write('kept', 'kept');
  store('replaced', 'new', 'b');
  await bench.clock.run(1000);
  expect(textsAt('c')).toEqual(['old', 'kept']);
});

test("the parent's other transients get the write, but the quorum doesn't wait for them", async () => {
  const { write, textsAt } = await attached(['laptop'], { laptop: [{ kind: 'refused' }] });
  const written = write();
  await settle();
  expect([written.outcome, textsAt('laptop')]).toEqual(['quorum', ['x']]);
});

test('it follows the members that come and go', async () => {
  const { bench, write, textsAt } = await attached(['b']);
  bench.transport.members = [{ id: 'c', address: 'c.test', port: 0, httpPort: 8080, enclave: 'default' }];
  await bench.clock.run(1000);
  write();
  await settle();
  expect(['a', 'b', 'c'].map(textsAt)).toEqual([['x'], [], ['x']]);
});

test.each(['a/b', '.', '..'])('the key %s is refused at once', async (key) => {
  const { bench, write } = await attached();
  const written = write(key, 'x', true);
  await settle();
  expect([written.outcome, bench.transport.sent]).toEqual(['refused', []]);
});

test.each([
  [413, 'refused'],
  [500, 'full'],
])('a write that every member rejects with %i ends as %s', async (status, outcome) => {
  const rejection = { kind: 'rejected', status };
  const { bench, write } = await attached(['b'], { a: [rejection], b: [rejection] });
  const written = write('k', 'x', true);
  await settle();
  expect([written.outcome, bench.transient.status.outbox.writes]).toEqual([outcome, 0]);
});

test("a member's earlier write that arrives late neither stops this node's write, nor replaces it for good", async () => {
  const { bench, parent, store, write, sentTo, textsAt } = await attached([], { a: [{ kind: 'busy' }] });
  write('k', 'own');
  await settle();
  store('k', 'earlier', 'b');
  await bench.clock.run(500);
  expect(textsAt('a')).toEqual(['own', 'own']);
  parent.put(sentTo('a')[1]);
  await settle();
  expect(bench.received).toMatchObject([{ from: 'a', key: 'k' }]);
  expect(writeIdOf(bench.received[0])).toBeUndefined();
});
