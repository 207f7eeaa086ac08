import { frame, OPCODE, RawWebSocket } from '../../lib/raw-websocket.js';
import { Deviations, deviation, expect, group } from '../check.js';
import type { ChildRecorder } from '../recorders/child-recorder.js';
import { encodeFrame } from '../wire/frame.js';
import { besideHonest, childCheck, type Nursery, noteEnd, promptMs, untilReached } from './nursery.js';
import type { Subject } from './subject.js';

type Bytes = Uint8Array;

/** A frame size that is more than twice the base64 size of the largest value. */
const FAR_TOO_LONG = 64 * 1024 * 1024;

function text(payload: Uint8Array | string): Bytes {
  return frame(OPCODE.text, payload);
}

/** Raw bytes to send after the handshake. A well-behaved child never sends any of these. */
const GARBAGE: readonly (readonly [string, Bytes])[] = [
  ['invalid JSON', text('{not json')],
  ['an empty message', text('')],
  ['an array', text('[]')],
  ['null', text('null')],
  ['a frame without a type', text('{"payload":{}}')],
  ['a type that is not a string', text('{"type":{},"payload":{}}')],
  ['a PUT without a payload', text('{"type":"put"}')],
  ['a PUT whose payload is an array', text('{"type":"put","payload":[]}')],
  ['a PUT without fields', text('{"type":"put","payload":{}}')],
  ['arrays nested 100,000 deep', text(`{"type":"put","payload":${'['.repeat(100_000)}`)],
  ['invalid UTF-8', text(Buffer.from([0x7b, 0xff, 0xfe, 0x7d]))],
  ['random bytes', frame(OPCODE.binary, Buffer.from('9f61ff00c1d2e3', 'hex'))],
  ['a frame without a mask', frame(OPCODE.text, '{}', { masked: false })],
  ['a reserved opcode', frame(5, 'x')],
  ['reserved bits', frame(OPCODE.text, '{}', { reserved: 0x70 })],
  ['an oversized ping', frame(OPCODE.ping, Buffer.alloc(126))],
  ['HTTP', Buffer.from('GET / HTTP/1.1\r\nHost: x\r\n\r\n')],
];

const OVERSIZED: readonly (readonly [string, Bytes])[] = [
  ['a 64 MiB text frame', frame(OPCODE.text, '{"type":"put"', { length: FAR_TOO_LONG })],
  ['a 64 MiB binary frame', frame(OPCODE.binary, 'x', { length: FAR_TOO_LONG })],
  ['a frame of 2^53 - 1 bytes', frame(OPCODE.text, 'x', { length: Number.MAX_SAFE_INTEGER })],
];

/** Frames that are never completed. */
const HALF_FRAMES: readonly (readonly [string, Bytes])[] = [
  ['nothing', Buffer.alloc(0)],
  ['half a header', frame(OPCODE.text, 'x', { length: 300 }).subarray(0, 4)],
  ['half a frame', frame(OPCODE.text, '{"type":"put","pay', { length: 300 })],
];

/** Builds a hello frame with a unique id. */
function helloBytes({ run, enclave, secret }: Subject): Bytes {
  nextStranger += 1;
  const payload = {
    node_id: `wc-${run}-stranger-${nextStranger}`,
    enclave,
    address: '192.0.2.1',
    http_port: 1,
    capabilities: { inbound: 'false' },
  };
  return frame(OPCODE.text, encodeFrame('typescript', 'hello', payload, secret));
}

let nextStranger = 0;

/** Checks that a hello with an id that is already in use is refused with a goodbye. */
async function noteRefusal(found: Deviations, subject: Subject, child: ChildRecorder, what: string): Promise<void> {
  child.hello();
  await noteEnd(found, subject, child, what, 1008);
  const types = child.socket.frames.since(0).map(({ type }) => type);
  found.unless(!types.includes('welcome'), `${what}: welcome`);
  found.unless(types.includes('goodbye'), `${what}: no goodbye`);
}

async function noteClaim(found: Deviations, nursery: Nursery, id: string): Promise<void> {
  const claimant = await nursery.dial('claimant', { id });
  await noteRefusal(found, nursery.subject, claimant, `after a hello as ${id}`);
  claimant.socket.terminate();
}

/** Sends the bytes on a new connection and returns whether the node closes it. */
async function ends(subject: Subject, bytes: Bytes, afterHello: boolean, timeoutMs: number): Promise<boolean> {
  const raw = RawWebSocket.open(subject.url);
  try {
    await raw.hasReceived('\r\n\r\n', subject.timing.answerMs);
    if (afterHello) {
      raw.send(helloBytes(subject));
      await raw.hasReceived('welcome', subject.timing.answerMs);
    }
    raw.send(bytes);
    return await raw.hasEnded(timeoutMs);
  } finally {
    raw.socket.destroy();
  }
}

/** Whether to send a hello first, and the label for that case. */
type HelloCase = readonly [boolean, string];

const STAGES: readonly HelloCase[] = [
  [false, 'before the hello'],
  [true, 'after the hello'],
];

/** Makes a check that sends `count` hellos with different ids on one socket. */
const hellos = (count: number) =>
  childCheck((nursery) =>
    besideHonest(nursery, async (found) => {
      const child = await nursery.dial('repeater');
      for (let n = 0; n < count; n += 1) child.hello({ node_id: `${child.id}-${n}` });
      await noteEnd(found, nursery.subject, child, `after ${count} hellos`, 1008);
    }),
  );

/**
 * Sends each input both before and after the hello. The two cases run in parallel, because a node takes a second to
 * drop each socket while it waits for our close frame.
 */
const hostileFrames = (inputs: readonly (readonly [string, Bytes])[]) =>
  childCheck((nursery) =>
    besideHonest(nursery, async (found) => {
      const { subject } = nursery;
      const probe = async (name: string, bytes: Bytes, [afterHello, when]: HelloCase): Promise<void> => {
        const hasEnded = await ends(subject, bytes, afterHello, promptMs(subject));
        found.unless(hasEnded, `${name} ${when}: the socket stays open`);
      };
      for (const [name, bytes] of inputs) {
        await Promise.all(STAGES.map((stage) => probe(name, bytes, stage)));
        expect(await subject.isAlive(), `the node stopped responding after ${name}`);
      }
    }),
  );

export const childGuardsGroup = group<Subject>('Buggy and hostile children', {
  'child.id-of-a-child: A hello with the id of a live child is refused, and that child stays attached (WebSocket attachment)':
    childCheck((nursery) =>
      besideHonest(nursery, async (found, honest) => {
        const rival = await nursery.dial('rival', { id: honest.id });
        await noteRefusal(found, nursery.subject, rival, 'after a hello with a duplicate id');
        // Disconnect the duplicate in case it was accepted. Otherwise it would receive frames meant for the original
        // child.
        rival.socket.terminate();
        await rival.socket.ended;
        if (honest.socket.isOpen) return undefined;
        return deviation(
          nursery.subject.strict,
          'known defect: a hello with a duplicate id replaces the attached child',
        );
      }),
    ),
  'child.id-of-the-node: A hello with the id of the node or one of its peers is refused (WebSocket attachment)':
    childCheck((nursery) =>
      besideHonest(nursery, async (found) => {
        await noteClaim(found, nursery, nursery.subject.nodeId);
        // A member may turn into a transient, so its id is free while the node hasn't reached it or suspects it. A
        // new peer is probed at once, and its answer rules out both.
        const peer = await nursery.subject.peer('namesake');
        await untilReached(nursery.subject, peer);
        await noteClaim(found, nursery, peer.id);
      }),
    ),
  'child.gossip-before-hello: Gossip sent before the hello is ignored and closes the socket (WebSocket attachment)':
    childCheck((nursery) =>
      besideHonest(nursery, async (found) => {
        const { subject } = nursery;
        const stranger = await nursery.dial('stranger');
        const key = subject.key('tree-early');
        stranger.put(key, 'x');
        await noteEnd(found, subject, stranger, 'after gossip before the hello', 1008);
        found.unless((await subject.read(key)).status === 404, 'the write was stored');
      }),
    ),
  'child.two-hellos: A second hello closes the socket (WebSocket attachment)': hellos(2),
  'child.many-hellos: Sending 150 hellos with different ids closes the socket (WebSocket attachment)': hellos(150),
  'child.hostile-hello: A hello without a valid id closes the socket, and one with an invalid address or port does no harm (WebSocket attachment)':
    childCheck(async (nursery) => {
      const { subject } = nursery;
      const found = new Deviations();
      for (const node_id of ['', 5, null, {}]) {
        const child = await nursery.dial('nameless');
        child.hello({ node_id });
        await noteEnd(found, subject, child, `after a hello as ${JSON.stringify(node_id)}`);
      }
      const odd = await nursery.dial('odd');
      odd.hello({ address: '../../etc', http_port: -1, capabilities: null });
      await odd.socket
        .untilEnded('after a hello with an invalid address', subject.timing.quietMs)
        .catch(() => undefined);
      expect(await subject.isAlive(), 'the node stopped responding');
      if (await subject.lists(odd.id))
        return deviation(subject.strict, 'a child with an invalid address became a member');
      return found.verdict(
        subject.strict,
        odd.socket.isOpen ? 'invalid address: accepted' : 'invalid address: refused',
      );
    }),
  'child.garbage: Malformed frames close the socket (WebSocket attachment)': hostileFrames(GARBAGE),
  'child.oversized: A frame above the size limit closes the socket (WebSocket attachment)': hostileFrames(OVERSIZED),
  'child.wrong-encoding: A CBOR frame on a JSON socket, or a JSON frame on a CBOR socket, closes the socket (WebSocket attachment)':
    childCheck((nursery) =>
      besideHonest(nursery, async (found) => {
        const { subject } = nursery;
        const textual = await nursery.attach('textual');
        textual.socket.sendRaw(encodeFrame('cbor', 'ping', { ...textual.message('PING') }, subject.secret));
        await noteEnd(found, subject, textual, 'after CBOR on a JSON socket');
        const dialled = await nursery.dial('binary', { form: 'cbor' }).catch(() => undefined);
        if (dialled === undefined) {
          found.unless(false, 'the node does not select repram.tree.1');
          return undefined;
        }
        await dialled.attach(subject.timing.answerMs);
        dialled.socket.sendRaw(encodeFrame('typescript', 'ping', { ...dialled.message('PING') }, subject.secret));
        await noteEnd(found, subject, dialled, 'after JSON on a CBOR socket');
      }),
    ),
  'child.half-frames: The socket times out if a frame is never completed or the hello never arrives (WebSocket attachment)':
    childCheck((nursery) =>
      besideHonest(nursery, async (found) => {
        const { subject } = nursery;
        const probes = HALF_FRAMES.flatMap(([name, bytes]) => STAGES.map((stage) => ({ name, bytes, stage })));
        await Promise.all(
          probes.map(async ({ name, bytes, stage: [afterHello, when] }) => {
            const hasEnded = await ends(subject, bytes, afterHello, subject.timing.silenceMs);
            found.unless(hasEnded, `${name} ${when}: the socket stays open`);
          }),
        );
      }),
    ),
});
