import { eventually } from '../../lib/node-process.js';
import { RawWebSocket } from '../../lib/raw-websocket.js';
import { Deviations, deviation, expect, expectEqual, group, passed, quiet, show, skipped } from '../check.js';
import type { ChildRecorder } from '../recorders/child-recorder.js';
import { putOf, under } from '../recorders/recorder.js';
import { SOPHOLETH } from '../wire/dialect.js';
import { CBOR_SUBPROTOCOL, type WireFrame } from '../wire/frame.js';
import { isObject, parseNodeInfo, parseObject, type WireMessage } from '../wire/message.js';
import { childCheck, deliverFromPeer, type Nursery, relayCheck, WRITES_OVER_HTTP } from './nursery.js';
import type { Subject } from './subject.js';

/** Asserts the welcome rules that all implementations follow, and returns the node ids in its topology. */
function expectWelcome(subject: Subject, { payload, isBinary }: WireFrame, wantsBinary: boolean): readonly string[] {
  expectEqual(isBinary, wantsBinary, 'whether the welcome is binary');
  const { topology, your_position: position } = payload;
  expect(Array.isArray(topology), `topology is not an array: ${show(topology)}`);
  const syncs = topology.filter(isObject);
  for (const sync of syncs) {
    expectEqual(sync['type'], 'SYNC', '"type" of a topology entry');
    expectEqual(sync['from'], subject.nodeId, '"from" of a topology entry');
    expectEqual(sync['message_id'], '', '"message_id" of a topology entry');
  }
  expect(isObject(position), `your_position: ${show(position)}`);
  expectEqual(position['depth'], 1, 'depth');
  expectEqual(position['parent_id'], subject.nodeId, 'parent_id');
  return syncs.map((sync) => parseNodeInfo(sync['node_info'])?.id ?? '');
}

export const childrenGroup = group<Subject>('Children', {
  "child.welcome: A hello is answered with a welcome that has the child's position and SYNCs with empty message ids for the parent and its peers (WebSocket attachment)":
    childCheck(async (nursery) => {
      const { subject } = nursery;
      const home = await subject.peer('home');
      const answer = await nursery.welcomed('child');
      const ids = expectWelcome(subject, answer.welcome, false);
      expect(ids.includes(subject.nodeId), `the parent is not in ${show(ids)}`);
      expect(ids.includes(home.id), `${home.id} is not in ${show(ids)}`);
      const found = new Deviations();
      found.unless(!ids.includes(''), 'the topology has nodes without an id or address');
      found.unless(new Set(ids).size === ids.length, 'the topology has duplicate nodes');
      return found.verdict(subject.strict, `${ids.length} nodes`);
    }),
  /**
   * Simulates the most common upstream node: a TypeScript node embedded in an agent's MCP server, with no port of its
   * own.
   */
  'child.embedded: A node that announces port 0 gets the member list, does not become a member, and can read and write as a child (WebSocket attachment)':
    childCheck(async (nursery) => {
      const { subject } = nursery;
      const { answerMs } = subject.timing;
      const home = await subject.peer('home');
      const child = await nursery.dial('embedded');
      const noAddress = { address: 'localhost', http_port: 0 };
      const request = { node_id: child.id, gossip_port: 0, enclave: subject.enclave, ...noAddress };
      const given = await home.post(subject.url, '/v1/bootstrap', JSON.stringify(request));
      const refusal = subject.refusalOf(given);
      if (refusal !== undefined) return skipped(refusal);
      if (given.status === 400 && subject.ownDialect === SOPHOLETH)
        return deviation(subject.strict, "refuses port 0; Sopholeth's embedded nodes listen on a port");
      expectEqual(given.status, 200, 'bootstrap status');
      const peers = parseObject(given.text)?.['peers'];
      const listed = (Array.isArray(peers) ? peers : []).map(parseNodeInfo);
      for (const id of [subject.nodeId, home.id]) {
        expect(
          listed.some((info) => info?.id === id && info.http_port > 0),
          `${id} is not in ${show(peers)}`,
        );
      }
      await child.attach(answerMs, noAddress);
      const key = subject.key('embedded');
      await child.socket.frames.waitFor('the ACK', 0, answerMs, under(child.put(key, 'a note'), 'ack'));
      expectEqual((await subject.read(key)).text, 'a note', 'value written by the child');
      await subject.store(subject.key('for-embedded'), 'an answer');
      const found = new Deviations();
      const hears = child.socket.frames.waitFor('it', 0, answerMs, putOf(subject.key('for-embedded')));
      const isHeard = await hears.then(
        () => true,
        () => false,
      );
      found.unless(isHeard, 'known defect: client writes do not reach children');
      found.unless(!(await subject.lists(child.id)), 'the child is listed in /v1/topology');
      return found.verdict(subject.strict);
    }),
  'child.ping: The node answers both WebSocket pings and ping frames (WebSocket attachment)': childCheck(
    async (nursery) => {
      const { subject } = nursery;
      const child = await nursery.attach('child');
      await child.socket.pinged(subject.timing.answerMs);
      child.socket.send('ping', child.message('PING', { to: subject.nodeId }));
      const pong = await child.socket.frames
        .waitFor('the pong', 0, subject.timing.answerMs, ({ type }) => type === 'pong')
        .catch(() => undefined);
      if (pong === undefined) return deviation(subject.strict, 'a ping frame gets no pong frame');
      expectEqual(pong.message?.from, subject.nodeId, '"from" of the pong');
      return passed();
    },
  ),
  'child.unknown-frames: Unknown frame types and fields are ignored (WebSocket attachment)': childCheck(
    async (nursery) => {
      const { subject } = nursery;
      const child = await nursery.attach('child');
      child.socket.send('zz-unknown', { zz: [1, { deep: null }] });
      child.socket.send('zz-message', child.message('ACK'));
      const put = child.message('PUT', { key: subject.key('tree-unknown'), data: 'eA==', ttl: 600 });
      child.socket.send('put', { zz: { deep: [] }, ...put });
      if (subject.dialect === SOPHOLETH) await child.socket.pinged(subject.timing.answerMs);
      else await child.untilAcked(put.message_id, subject.timing.answerMs);
      expect(child.socket.isOpen, 'the socket was closed');
    },
  ),
  'child.topology-sync: Children get a topology_sync frame when a node joins (WebSocket attachment)': childCheck(
    async (nursery) => {
      const { subject } = nursery;
      const child = await nursery.attach('child');
      const late = await subject.join(await subject.open(`late-${Date.now()}`, 'elsewhere'));
      const news = await child.socket.frames
        .waitFor('it', 0, subject.timing.answerMs, ({ type, message }) => {
          return type === 'topology_sync' && message?.node_info?.id === late.id;
        })
        .catch(() => undefined);
      if (news === undefined) return deviation(subject.strict, 'children are not notified when a node joins');
      expectEqual(news.message?.type, 'SYNC', 'message type');
      return passed();
    },
  ),
  "child.goodbye: After a child's goodbye, the node closes the socket and the id can be reused immediately (WebSocket attachment)":
    childCheck(async (nursery) => {
      const { subject } = nursery;
      const child = await nursery.attach('comes-back');
      child.socket.send('goodbye', { reason: 'leaving', alternative_parents: [] });
      const closing = await child.socket
        .untilEnded('after the child left', subject.timing.answerMs)
        .catch(() => undefined);
      // Upstream children close the socket themselves.
      child.socket.terminate();
      await child.socket.ended;
      const again = await nursery.attach('comes-back');
      await again.socket.pinged(subject.timing.answerMs);
      return closing === undefined ? deviation(subject.strict, 'the socket stays open') : passed();
    }),
  'child.cut: A child that loses its connection can reattach with the same id (WebSocket attachment)': childCheck(
    async (nursery) => {
      const { subject } = nursery;
      const child = await nursery.attach('cut');
      child.socket.terminate();
      await child.socket.ended;
      const elapsedMs = await eventually(() => nursery.attach('cut'), 'the welcome', subject.timing.answerMs);
      return passed(`after ${Math.round(elapsedMs)} ms`);
    },
  ),
  'child.not-listed: A child is not a member and does not appear in /v1/topology (WebSocket attachment)': childCheck(
    async (nursery) => {
      const { subject } = nursery;
      const child = await nursery.attach('child');
      await quiet(subject.timing.quietMs);
      const isListed = await subject.lists(child.id);
      if (isListed && subject.dialect === SOPHOLETH) return skipped("Sopholeth's children join as peers");
      return isListed ? deviation(subject.strict, 'children are listed as peers') : passed();
    },
  ),
  'child.cbor: A child that offers repram.tree.1 receives welcome, ACK, PUT, pong and topology_sync as CBOR (WebSocket attachment)':
    childCheck(async (nursery) => {
      const { subject } = nursery;
      const home = await subject.peer('home');
      const { answerMs } = subject.timing;
      const dialled = await nursery.dial('cbor-child', { form: 'cbor' }).catch(() => undefined);
      if (dialled === undefined) return deviation(subject.strict, 'the node does not select repram.tree.1');
      const ids = expectWelcome(subject, await dialled.attach(answerMs), true);
      expect(ids.includes(subject.nodeId), `the parent is not in ${show(ids)}`);
      const { frames } = dialled.socket;
      const id = dialled.put(subject.key('cbor-up'), 'cbor ü');
      const ack = await frames.waitFor('the ACK', 0, answerMs, under(id, 'ack'));
      expectEqual(ack.message?.to, dialled.id, '"to" of the ACK');
      expectEqual((await subject.read(subject.key('cbor-up'))).text, 'cbor ü', 'the value on the node');
      const put = home.message('PUT', { key: subject.key('cbor-down'), data: 'AP+AAQ==', ttl: 600 });
      await home.deliver(subject.url, put);
      const copy = await frames.waitFor('the PUT', 0, answerMs, under(put.message_id, 'put'));
      expectEqual(copy.message?.data, 'AP+AAQ==', 'data of the PUT');
      dialled.socket.send('ping', dialled.message('PING'));
      await frames.waitFor('the pong', 0, answerMs, ({ type }) => type === 'pong');
      await subject.join(await subject.open(`late-cbor-${Date.now()}`, 'elsewhere'));
      await frames.waitFor('the topology_sync', 0, answerMs, ({ type }) => type === 'topology_sync');
      expect(
        frames.since(0).every(({ isBinary }) => isBinary) && dialled.socket.unreadable === 0,
        'not every frame is CBOR',
      );
      return passed();
    }),
  'child.subprotocol: An unknown subprotocol is never selected, and repram.tree.1 is selected if both are offered (WebSocket attachment)':
    childCheck(async ({ subject }) => {
      const { answerMs } = subject.timing;
      const found = new Deviations();
      for (const [offer, selected] of [
        ['zz.unknown', undefined],
        [`zz.unknown, ${CBOR_SUBPROTOCOL}`, CBOR_SUBPROTOCOL],
      ] as const) {
        const raw = RawWebSocket.open(subject.url, [`Sec-WebSocket-Protocol: ${offer}`]);
        await raw.hasReceived('\r\n\r\n', answerMs);
        raw.socket.destroy();
        expect(raw.received.startsWith('HTTP/1.1 101'), `offered ${offer}: ${show(raw.received.slice(0, 40))}`);
        const answer = /^sec-websocket-protocol: *(\S+)/im.exec(raw.received)?.[1];
        found.unless(answer === selected, `offered ${offer}: selected ${show(answer)}`);
      }
      return found.verdict(subject.strict);
    }),
});

const isPut = (messageId: string) => (message: WireMessage) =>
  message.type === 'PUT' && message.message_id === messageId;

/** In Sopholeth's dialect, the writer itself sends each write to the children that it can dial. */
const HIDDEN = { isHidden: true } as const;

/** An enclave with a single member, so the node can't pick a random member to forward to. */
const APART = 'tree-elsewhere';

/** Waits for traffic to settle, then counts the PUTs for `key` that each child received. */
async function copiesOf(subject: Subject, key: string, children: readonly ChildRecorder[]): Promise<readonly number[]> {
  await quiet(subject.timing.quietMs);
  return children.map((child) => child.copiesOf(key));
}

async function attachBoth(nursery: Nursery, enclave: string): Promise<[ChildRecorder, ChildRecorder]> {
  return [await nursery.attach('writer', { enclave }), await nursery.attach('sibling', { enclave })];
}

export const childWritesGroup = group<Subject>('Writes to and from children', {
  "child.write-acked: A child's PUT is stored and immediately acknowledged to the child with the same message id (WebSocket attachment)":
    childCheck(async (nursery) => {
      const { subject } = nursery;
      const child = await nursery.attach('child');
      const key = subject.key('tree-acked');
      const id = child.put(key, 'by a child');
      const ack = await child.untilAcked(id, subject.timing.answerMs, subject.nodeId);
      expectEqual(ack.to, child.id, 'to');
      const read = await subject.read(key);
      expectEqual(read.status, 200, 'GET');
      expectEqual(read.text, 'by a child', 'value');
    }),
  'child.write-frame: A PUT frame from a child that is no peer is stored, and never acknowledged otherwise (WebSocket attachment)':
    childCheck(async (nursery) => {
      const { subject } = nursery;
      const { answerMs } = subject.timing;
      const child = await nursery.dial('framer');
      await child.attach(answerMs);
      const key = subject.key('tree-frame');
      const ack = await child.untilAcked(child.put(key, 'x'), answerMs).catch(() => undefined);
      if (ack === undefined && subject.ownDialect === SOPHOLETH)
        return deviation(subject.strict, `drops the frame, because ${WRITES_OVER_HTTP}`);
      expect(ack !== undefined, 'the write got no ACK');
      expectEqual((await subject.read(key)).status, 200, 'GET');
      return passed();
    }),
  "child.write-relayed: The node relays a child's PUT once to HTTP peers, as its own and with the same message id, and forwards their ACKs to the child (WebSocket attachment)":
    relayCheck(async (nursery) => {
      const { subject } = nursery;
      const home = await subject.peer('home');
      const chance = await subject.chanceOfFanOut();
      if (chance !== undefined) return skipped(chance);
      const child = await nursery.attach('child');
      const mark = home.inbox.mark();
      const id = child.put(subject.key('tree-relayed'), 'x');
      const { answerMs } = subject.timing;
      const copy = await home.inbox.waitFor('the PUT at the peer', mark, answerMs, isPut(id));
      expectEqual(copy.from, subject.nodeId, 'from');
      expectEqual(copy.key, subject.key('tree-relayed'), 'key');
      const ack = await child.socket.frames.waitFor("the peer's ACK", 0, answerMs, (frame) => {
        return under(id, 'ack')(frame) && frame.message?.from === home.id;
      });
      await quiet(subject.timing.quietMs);
      expectEqual(home.inbox.since(mark, isPut(id)).length, 1, 'PUTs at the peer');
      // Upstream nodes forward the ACK unchanged, so it is still addressed to the parent.
      const { to } = ack.message ?? {};
      return to === child.id
        ? passed()
        : deviation(subject.strict, `forwarded ACKs are addressed to ${to}, not to the child`);
    }),
  "child.write-siblings: A child's PUT reaches another child in its enclave once and is not sent back to the writer (WebSocket attachment)":
    childCheck(async (nursery) => {
      const { subject } = nursery;
      const writer = await nursery.attach('writer');
      const reader = await nursery.attach('hidden', HIDDEN);
      const key = subject.key('tree-siblings');
      const id = writer.put(key, 'x');
      await reader.socket.frames.waitFor('the PUT at the sibling', 0, subject.timing.answerMs, under(id, 'put'));
      const [back, copies] = await copiesOf(subject, key, [writer, reader]);
      expectEqual(back, 0, 'PUTs sent back to the writer');
      expectEqual(copies, 1, 'PUTs at the sibling');
    }),
  'child.client-write: A client PUT on the node reaches its child exactly once (WebSocket attachment)': childCheck(
    async (nursery) => {
      const { subject } = nursery;
      await subject.peer('home');
      const child = await nursery.attach('child');
      const key = subject.key('tree-client');
      await subject.store(key, 'x');
      await child.untilPut(key, subject.timing.answerMs).catch(() => undefined);
      const [copies] = await copiesOf(subject, key, [child]);
      expect((copies ?? 0) <= 1, `${copies} copies`);
      // Only a REPRAM node is known to lose these writes.
      const isStrict = subject.strict || subject.ownDialect === SOPHOLETH;
      return copies === 1 ? passed() : deviation(isStrict, 'known defect: client writes do not reach children');
    },
  ),
  "child.mesh-write: A peer's PUT reaches children in the same enclave once and no children in other enclaves (WebSocket attachment)":
    childCheck(async (nursery) => {
      const { subject } = nursery;
      const near = await nursery.attach('hidden', HIDDEN);
      const far = await nursery.attach('far', { enclave: 'elsewhere' });
      const key = subject.key('tree-mesh');
      const id = await deliverFromPeer(subject, key);
      await near.socket.frames.waitFor('the PUT', 0, subject.timing.answerMs, under(id, 'put'));
      const [copies, strayed] = await copiesOf(subject, key, [near, far]);
      expectEqual(copies, 1, 'PUTs at the child in the same enclave');
      expectEqual(strayed, 0, 'PUTs at the child in another enclave');
    }),
  'child.other-enclave: A PUT from a child in another enclave goes only to the members and children of that enclave (WebSocket attachment)':
    relayCheck(async (nursery) => {
      const { subject } = nursery;
      const home = await subject.peer('home');
      const foreigner = await subject.peer('tree-elsewhere', APART);
      const near = await nursery.attach('near');
      const [writer, sibling] = await attachBoth(nursery, APART);
      const marks = [home.inbox.mark(), foreigner.inbox.mark()] as const;
      const key = subject.key('tree-elsewhere');
      const id = writer.put(key, 'x');
      const { answerMs } = subject.timing;
      const found = new Deviations();
      await foreigner.inbox.waitFor('it', marks[1], answerMs, isPut(id)).catch(() => undefined);
      const [atNear, atSibling] = await copiesOf(subject, key, [near, sibling]);
      const copies = (peer: typeof home, mark: number): number => peer.inbox.since(mark, isPut(id)).length;
      found.unless(
        copies(foreigner, marks[1]) === 1,
        `${copies(foreigner, marks[1])} copies at the member in the writer's enclave`,
      );
      found.unless(copies(home, marks[0]) === 0, 'sent to a member of another enclave');
      found.unless(atSibling === 1, `${atSibling} copies at the child in the writer's enclave`);
      found.unless(atNear === 0, 'sent to a child of another enclave');
      found.unless((await subject.read(key)).status === 404, 'readable on a node of another enclave');
      return found.verdict(subject.strict);
    }),
  'child.write-repeated: A PUT that a child resends on a new socket is acknowledged again but not applied again (WebSocket attachment)':
    relayCheck(async (nursery) => {
      const { subject } = nursery;
      const { answerMs } = subject.timing;
      const watcher = await nursery.attach('watcher');
      const first = await nursery.attach('repeats');
      const key = subject.key('tree-repeated');
      const put = first.message('PUT', { key, data: Buffer.from('first').toString('base64'), ttl: 600 });
      first.socket.send('put', put);
      await first.socket.frames.waitFor('the first ACK', 0, answerMs, under(put.message_id, 'ack'));
      first.socket.terminate();
      await first.socket.ended;
      const second = await nursery.attach('repeats');
      second.socket.send('put', { ...put, data: Buffer.from('second').toString('base64') });
      const found = new Deviations();
      const ack = await second.socket.frames
        .waitFor('it', 0, answerMs, under(put.message_id, 'ack'))
        .catch(() => undefined);
      found.unless(ack !== undefined, 'not acknowledged again');
      expectEqual((await subject.read(key)).text, 'first', 'the value');
      const [copies] = await copiesOf(subject, key, [watcher]);
      found.unless(copies === 1, `${copies} copies at another child`);
      return found.verdict(subject.strict);
    }),
});
