import { errorText } from '../../../src/basics/error.js';
import { eventually } from '../../lib/node-process.js';
import {
  type CheckFunction,
  type CheckVerdict,
  Deviations,
  deviation,
  expect,
  expectEqual,
  group,
  passed,
  quiet,
  show,
  skipped,
} from '../check.js';
import { isPutOf, putOf, under } from '../recorders/recorder.js';
import { noteSignatures, WRITES_OVER_HTTP } from '../single/nursery.js';
import { SOPHOLETH } from '../wire/dialect.js';
import { CBOR_SUBPROTOCOL, type FrameForm } from '../wire/frame.js';
import { isObject } from '../wire/message.js';
import { type Arena, checkOfEachKind } from './arena.js';
import type { Kind, KindNode } from './nodes.js';
import {
  type Attached,
  type AttachedProbe,
  type BenchSettings,
  ENCLAVE,
  QUIET_MS,
  SECRET,
  TransientBench,
  whenAttached,
  withoutMode,
} from './transient-bench.js';

/** Makes a check that runs against an attached transient of each kind. */
function transientCheck(probe: AttachedProbe, settings: BenchSettings = {}): CheckFunction<Arena> {
  return checkOfEachKind((arena, kind) => whenAttached(arena, kind, settings, probe));
}

/** Makes a check of the writes that a transient sends in frames. */
function frameWriteCheck(probe: AttachedProbe, settings: BenchSettings = {}): CheckFunction<Arena> {
  return checkOfEachKind(async (arena, kind) =>
    (await arena.dialectOf(kind)) === SOPHOLETH
      ? skipped(WRITES_OVER_HTTP)
      : whenAttached(arena, kind, settings, probe),
  );
}

/** Two more members, which acknowledge a write only if the parent says so. */
const THREE_MEMBERS: BenchSettings = {
  others: async (bench) => [await bench.parent('silent-1'), await bench.parent('silent-2')],
};

/** Writes through the node. Returns the message that reached the parent and a promise for the HTTP response. */
async function writeUp({ arena, bench, node, parent }: Attached, name: string) {
  const key = arena.key(`transient-${name}`);
  const answering = node.write(key, name);
  // A check that fails kills the node without waiting for this response.
  answering.catch(() => undefined);
  const message = await parent.writes.waitFor(`the PUT at ${parent.id}`, 0, bench.attachMs, isPutOf(key));
  return { key, message, answering };
}

/** Asserts that a write is confirmed, and that one of the fake parents has it by then. */
async function expectConfirmed(bench: TransientBench, node: KindNode, key: string, what: string): Promise<void> {
  expectEqual((await node.write(key, 'x')).status, 201, what);
  expect(bench.holds(key), `${what}: confirmed, but lost`);
}

const HELLO_FIELDS = ['node_id', 'enclave', 'address', 'http_port', 'capabilities'];

function expectHello({ node, visit: { hello } }: Attached): void {
  const { payload } = hello;
  const names = Object.keys(payload).filter((name) => name !== 'x');
  expectEqual(names.join(), HELLO_FIELDS.join(), 'hello fields in order');
  expectEqual(payload['node_id'], node.id, 'node_id');
  expectEqual(payload['enclave'], ENCLAVE, 'enclave');
  expectEqual(typeof payload['address'], 'string', 'type of the address');
  expectEqual(`${payload['address']}:${payload['http_port']}`, node.endpoint, 'address and http_port');
  const { capabilities } = payload;
  expect(isObject(capabilities) && capabilities['inbound'] === 'false', `capabilities: ${show(capabilities)}`);
}

/** Checks that the transient signs its frames and accepts frames that the parent signs in the given form. */
async function talkSigned(arena: Arena, kind: Kind, form: FrameForm): Promise<CheckVerdict | undefined> {
  const selects = form === 'cbor' ? { selects: CBOR_SUBPROTOCOL } : {};
  return whenAttached(arena, kind, { form, secret: SECRET, ...selects }, async (attached) => {
    const { bench, node, parent, visit } = attached;
    if (form === 'cbor' && !visit.hello.isBinary) return deviation(bench.strict, 'does not speak CBOR');
    const { answering } = await writeUp(attached, `signed-<${form}>`);
    expectEqual((await answering).status, 201, `status of a write under a parent that signs as ${form}`);
    const key = arena.key(`transient-signed-${form}`);
    visit.socket.send('put', parent.message('PUT', { key: `${key} <&>`, data: 'eA==', ttl: 600 }));
    await arena.untilReadable([node], `${key} <&>`, 'x');
    const found = new Deviations();
    noteSignatures(found, visit.socket.frames.since(0));
    return found.verdict(bench.strict);
  });
}

export const transientsGroup = group<Arena>(
  'Transients',
  {
    'transient.hello: With REPRAM_INBOUND=false, the node opens /v1/ws on a seed and sends a hello like the recorded one, in JSON if no subprotocol is selected (WebSocket attachment)':
      transientCheck(async (attached) => {
        expectHello(attached);
        const { bench, visit } = attached;
        expectEqual(visit.hello.isBinary, false, 'whether the hello is binary');
        const [type, payload] = Object.keys(JSON.parse(visit.hello.raw) as object);
        expectEqual(`${type}, ${payload}`, 'type, payload', 'fields of the frame');
        await visit.socket.pinged(bench.attachMs);
        return passed(visit.offered.length === 0 ? undefined : `offers ${visit.offered.join(' and ')}`);
      }),
    'transient.writes: A client write goes to the parent as a put frame, and returns 201 once a quorum of the nodes in the welcome has ACKed (WebSocket attachment)':
      frameWriteCheck(async (attached) => {
        const { parent, others, node, bench } = attached;
        const [second = ''] = others.map(({ id }) => id);
        parent.conduct.acknowledges = () => [parent.id, second];
        const { message, answering } = await writeUp(attached, 'quorum');
        expectEqual(message.type, 'PUT', 'type');
        expectEqual(message.from, node.id, 'from');
        expectEqual(message.data, Buffer.from('quorum').toString('base64'), 'data');
        expect(message.message_id !== '', 'message_id is missing');
        const { status } = await answering;
        if (status === 202) return deviation(bench.strict, 'returned 202 although two of three nodes acknowledged');
        expectEqual(status, 201, 'status');
        return passed();
      }, THREE_MEMBERS),
    'transient.no-quorum: A write without a quorum returns 202; repeated ACKs and ACKs from unknown nodes or the node itself do not count (WebSocket attachment)':
      frameWriteCheck(async (attached) => {
        const { parent, node, bench } = attached;
        const found = new Deviations();
        const cases: readonly (readonly [string, readonly string[]])[] = [
          ['none', []],
          ['parent-thrice', [parent.id, parent.id, parent.id]],
          ['strangers', ['stranger-1', 'stranger-2', 'stranger-3']],
          ['itself', [parent.id, node.id]],
        ];
        parent.conduct.acknowledges = ({ key }) => cases.find(([name]) => key?.endsWith(`-${name}`))?.[1] ?? [];
        // The cases overlap, because each one waits for the write timeout.
        const writes = cases.map(async ([name]) => {
          const { answering, key } = await writeUp(attached, name);
          const { status } = await answering;
          found.unless(status === 202, `ACK case ${name}: status ${status}`);
          expectEqual((await node.read(key)).status, 200, `GET in ACK case ${name}`);
        });
        await Promise.all(writes);
        return found.verdict(bench.strict);
      }, THREE_MEMBERS),
    'transient.takes-writes: A PUT from the parent is stored and not sent back (WebSocket attachment)': transientCheck(
      async ({ arena, node, parent, visit }) => {
        const key = arena.key('transient-down');
        visit.socket.send('put', parent.message('PUT', { from: 'far-away', key, data: 'AP+AAQ==', ttl: 600 }));
        await arena.untilReadable([node], key, Buffer.from([0, 255, 128, 1]));
        await quiet(QUIET_MS);
        expectEqual(visit.socket.frames.since(0, putOf(key)).length, 0, 'PUTs sent back to the parent');
        return passed();
      },
    ),
    'transient.moves: After a goodbye, the node attaches to the suggested parent before closing the old socket, and still applies writes from that socket (WebSocket attachment)':
      transientCheck(async ({ arena, bench, node, parent, visit }) => {
        const next = await bench.parent('next');
        parent.conduct.alternatives = [next.info];
        parent.conduct.answer = 'nothing';
        parent.goodbye(visit.socket, 'shutdown');
        const key = arena.key('transient-after-goodbye');
        visit.socket.send('put', parent.message('PUT', { key, data: 'eA==', ttl: 600 }));
        const arrival = await next.visit(0, bench.attachMs).catch(errorText);
        if (typeof arrival === 'string') return deviation(bench.strict, arrival);
        const found = new Deviations();
        const { closing } = visit.socket;
        found.unless(closing === undefined || closing.atMs >= arrival.atMs, 'the old socket was closed first');
        await arena.untilReadable([node], key, 'x');
        const closed = await visit.socket.untilEnded('after the move', bench.attachMs).catch(() => undefined);
        found.unless(closed?.code === 1000, `the old socket: ${closed === undefined ? 'still open' : closed.code}`);
        await expectConfirmed(bench, node, arena.key('transient-moved'), 'write through the new parent');
        return found.verdict(bench.strict);
      }),
    'transient.redirected: When refused with "at capacity", the node attaches to an alternative from the goodbye (WebSocket attachment)':
      checkOfEachKind(async (arena, kind) => {
        const bench = await TransientBench.open(arena, kind);
        try {
          const full = await bench.parent('full');
          const free = await bench.parent('free');
          full.conduct.answer = 'goodbye';
          full.conduct.alternatives = [free.info];
          const node = await bench.start([full]);
          const refused = await full.visit(0, bench.attachMs).catch(errorText);
          if (typeof refused === 'string') return withoutMode(bench, refused);
          const arrival = await free.visit(0, bench.attachMs).catch(errorText);
          if (typeof arrival === 'string') return deviation(bench.strict, arrival);
          await expectConfirmed(bench, node, arena.key('transient-redirected'), 'write through the alternative parent');
          return passed(`after ${Math.round(arrival.atMs - refused.atMs)} ms`);
        } finally {
          await bench.close();
        }
      }),
    'transient.cut: If the parent dies without a goodbye, the node attaches to another and resends unacknowledged writes with the same message id (WebSocket attachment)':
      frameWriteCheck(async (attached) => {
        const { arena, bench, node, parent, visit } = attached;
        const second = await bench.parent('second');
        // Announce the second parent like any node that joins.
        visit.socket.send('topology_sync', parent.message('SYNC', { node_info: second.info }));
        parent.conduct.acknowledges = () => [];
        const { message, key } = await writeUp(attached, 'unacknowledged');
        await quiet(QUIET_MS);
        await parent.close();
        const cutMs = performance.now();
        const arrival = await second.visit(0, bench.attachMs).catch(errorText);
        if (typeof arrival === 'string') return deviation(bench.strict, `known defect: does not reattach: ${arrival}`);
        const again = await arrival.socket.frames
          .waitFor('the resent PUT', 0, bench.attachMs, under(message.message_id, 'put'))
          .catch(() => undefined);
        if (again === undefined) return deviation(bench.strict, 'does not resend unacknowledged writes');
        expectEqual(again.message?.key, key, 'key of the resent PUT');
        expectEqual(again.message?.data, message.data, 'data of the resent PUT');
        await expectConfirmed(bench, node, arena.key('transient-after-cut'), 'the next write');
        const backMs = Math.round(arrival.atMs - cutMs);
        return passed(`reattached after ${backMs} ms`, { backMs });
      }),
    'transient.returns: If its only parent dies and restarts seconds later, the node reattaches (WebSocket attachment)':
      transientCheck(async ({ bench, parent }) => {
        await parent.close();
        await quiet(2 * QUIET_MS);
        const again = await bench.parent('parent', { port: parent.info.http_port });
        const back = await again.visit(0, bench.attachMs).catch(errorText);
        return typeof back === 'string' ? deviation(bench.strict, `known defect: ${back}`) : passed();
      }),
    'transient.not-itself: The node skips its own address in the seed list and tries the next seed (WebSocket attachment)':
      transientCheck(async ({ bench, node, parent }) => {
        await node.kill();
        await node.restart([node.endpoint, parent.endpoint]);
        const arrival = await parent.visit(1, bench.attachMs).catch(errorText);
        return typeof arrival === 'string' ? deviation(bench.strict, `known defect: ${arrival}`) : passed();
      }),
    'transient.unknown-frames: The node ignores unknown frame types and fields, and reconnects if the parent sends garbage (WebSocket attachment)':
      transientCheck(async (attached) => {
        const { arena, bench, node, parent, visit } = attached;
        visit.socket.send('zz-unknown', { zz: [1, { deep: null }] });
        const key = arena.key('transient-unknown');
        visit.socket.send('put', { zz: [], ...parent.message('PUT', { key, data: 'eA==', ttl: 600 }) });
        await arena.untilReadable([node], key, 'x');
        expect(visit.socket.isOpen, 'the node disconnected after an unknown frame type or field');
        visit.socket.sendRaw('{not json');
        const arrival = await parent.visit(1, bench.attachMs).catch(errorText);
        await eventually(() => node.hasExited || node.isUp(), 'the node to be healthy', bench.attachMs);
        if (node.hasExited) return deviation(bench.strict, 'known defect: exits after a garbage frame');
        return typeof arrival === 'string' ? deviation(bench.strict, `after garbage: ${arrival}`) : passed();
      }),
    'transient.cbor: If the parent selects repram.tree.1, the node uses CBOR for the hello and for puts in both directions (WebSocket attachment)':
      transientCheck(
        async (attached) => {
          const { arena, bench, node, parent, visit } = attached;
          if (!visit.offered.includes(CBOR_SUBPROTOCOL)) return deviation(bench.strict, 'does not offer repram.tree.1');
          expectHello(attached);
          expectEqual(visit.hello.isBinary, true, 'whether the hello is binary');
          const { answering, message } = await writeUp(attached, 'cbor');
          expectEqual(message.data, Buffer.from('cbor').toString('base64'), 'data');
          expectEqual((await answering).status, 201, 'status');
          const key = arena.key('transient-cbor-down');
          visit.socket.send('put', parent.message('PUT', { key, data: 'AP+AAQ==', ttl: 600 }));
          await arena.untilReadable([node], key, Buffer.from([0, 255, 128, 1]));
          return passed();
        },
        { form: 'cbor', selects: CBOR_SUBPROTOCOL },
      ),
    'transient.signed-typescript: With a secret, the node signs every frame so that Go and TypeScript nodes can verify it, and accepts frames signed by a TypeScript node (WebSocket attachment)':
      checkOfEachKind((arena, kind) => talkSigned(arena, kind, 'typescript')),
    'transient.signed-go: With a secret, the node signs every frame so that Go and TypeScript nodes can verify it, and accepts frames signed by a Go node (WebSocket attachment)':
      checkOfEachKind((arena, kind) => talkSigned(arena, kind, 'go')),
    'transient.signed-cbor: With a secret, the node signs every CBOR frame and accepts frames signed by repram-node (WebSocket attachment)':
      checkOfEachKind((arena, kind) => talkSigned(arena, kind, 'cbor')),
    'transient.impostor: The node skips a parent with a different secret and tries the next seed (WebSocket attachment)':
      transientCheck(
        async ({ arena, bench, node, parent }) => {
          const other = await bench.parent('impostor', { secret: `${SECRET}x` });
          await node.kill();
          await node.restart([other.endpoint, parent.endpoint]);
          const arrival = await parent.visit(1, bench.attachMs).catch(errorText);
          if (typeof arrival === 'string') return deviation(bench.strict, arrival);
          for (const { socket } of other.visits) {
            const key = arena.key('transient-impostor');
            socket.send('put', other.message('PUT', { key, data: 'eA==', ttl: 600 }));
          }
          await quiet(QUIET_MS);
          expectEqual(
            (await node.read(arena.key('transient-impostor'))).status,
            404,
            'GET for a key sent by the impostor',
          );
          return passed();
        },
        { secret: SECRET },
      ),
  },
  { apart: true },
);
