import {
  type CheckFunction,
  type CheckVerdict,
  Deviations,
  deviation,
  expect,
  expectEqual,
  expectOneOf,
  group,
  passed,
  skipped,
} from '../check.js';
import type { TimedAnswer } from '../http.js';
import { under } from '../recorders/recorder.js';
import { encodeFrame } from '../wire/frame.js';
import { newMessage, sign } from '../wire/message.js';
import { besideHonest, type ChildRun, childCheck, noteEnd, noteSignatures } from './nursery.js';
import type { Subject } from './subject.js';

/** Makes a check that is skipped if the node has no secret. */
function withSecret(
  run: (subject: Subject, secret: string) => Promise<CheckVerdict | undefined>,
): CheckFunction<Subject> {
  return async (subject) =>
    subject.secret === undefined ? skipped('no --secret given') : run(subject, subject.secret);
}

async function post(subject: Subject, path: string, body: string, signature?: string): Promise<TimedAnswer> {
  const headers = {
    'Content-Type': 'application/json',
    ...(signature === undefined ? {} : { [subject.dialect.signatureHeader]: signature }),
  };
  return subject.request({ method: 'POST', path, headers, body });
}

/** Builds a harmless message: an ACK for a write that was never made. */
function strayAck(subject: Subject, messageId: string): string {
  return JSON.stringify(newMessage('ACK', `wc-${subject.run}-x`, { message_id: messageId }));
}

export const signaturesGroup = group<Subject>('Signatures', {
  'signature.missing: An unsigned gossip message or bootstrap request returns 403 `Missing signature` (Transport: X-Repram-Signature)':
    withSecret(async (subject) => {
      const key = subject.key('unsigned');
      const write = { type: 'PUT', from: 'x', key, data: 'eA==', ttl: 600, timestamp: 1, message_id: key };
      for (const [path, body] of [
        ['/v1/gossip/message', JSON.stringify(write)],
        ['/v1/bootstrap', JSON.stringify({ node_id: key, address: '127.0.0.1', gossip_port: 1, http_port: 1 })],
      ] as const) {
        const answer = await post(subject, path, body);
        expectEqual(answer.status, 403, path);
        expectEqual(answer.text.trim(), 'Missing signature', `body of ${path}`);
      }
      expectEqual((await subject.read(key)).status, 404, 'GET of the unsigned write');
      expect(!(await subject.lists(key)), 'the unsigned joiner is listed');
    }),
  'signature.wrong: A signature that is malformed, uses another secret or covers another body returns 403 `Invalid signature` (Transport: X-Repram-Signature)':
    withSecret(async (subject, secret) => {
      const body = strayAck(subject, 'wrong');
      const good = sign(secret, body);
      const probes: [string, string][] = [
        ['another secret', sign(`${secret}x`, body)],
        ['another body', sign(secret, `${body} `)],
        ['truncated', good.slice(0, 32)],
        ['too long', `${good}00`],
        ['not hex', 'z'.repeat(64)],
        ['first digit changed', `${good.startsWith('0') ? '1' : '0'}${good.slice(1)}`],
      ];
      for (const [name, signature] of probes) {
        const answer = await post(subject, '/v1/gossip/message', body, signature);
        expectEqual(answer.status, 403, name);
        expectEqual(answer.text.trim(), 'Invalid signature', `body for ${name}`);
      }
    }),
  'signature.good: A message signed over its raw bytes returns 200, regardless of whitespace or extra fields (Transport: X-Repram-Signature)':
    withSecret(async (subject, secret) => {
      const plain = strayAck(subject, 'good');
      const spaced = `  {\n "zzz" : [1, {"deep": null}],${plain.slice(1)}\n`;
      for (const body of [plain, spaced]) {
        const answer = await post(subject, '/v1/gossip/message', body, sign(secret, body));
        expectEqual(answer.status, 200, body === plain ? 'plain' : 'with spaces and unknown fields');
      }
    }),
  'signature.before-json: An unsigned body with invalid JSON is rejected with 403 or 400 (Transport: X-Repram-Signature)':
    withSecret(async (subject) => {
      const answer = await post(subject, '/v1/gossip/message', '{not json');
      expectOneOf(answer.status, [403, 400], 'status');
      return passed(String(answer.status));
    }),
  'signature.clients-need-none: Clients can write and read without a signature (Transport: X-Repram-Signature)':
    withSecret(async (subject) => {
      await subject.store(subject.key('client'), 'x');
      expectEqual((await subject.read(subject.key('client'))).status, 200, 'GET');
    }),
  'signature.outgoing: The node signs every message it sends (Transport: X-Repram-Signature)': withSecret(
    async (subject) => {
      const recorder = await subject.peer('home');
      const mark = recorder.inbox.mark();
      await subject.store(subject.key('outgoing'), 'x');
      const isWrite = (key: string | undefined): boolean => key === subject.key('outgoing');
      await recorder.inbox.waitFor('the PUT', mark, subject.timing.answerMs, (message) => isWrite(message.key));
      const ours = recorder.requests.filter((entry) => entry.message?.from === subject.nodeId);
      const unsigned = ours.filter((entry) => entry.signatureValid !== true);
      expect(unsigned.length === 0, `${unsigned.length} of ${ours.length} messages without a valid signature`);
      return passed(`${ours.length} messages`);
    },
  ),
  'signature.open [info]: A node without a secret accepts messages with any signature (Transport: X-Repram-Signature)':
    async (subject) => {
      if (subject.secret !== undefined) return skipped('the node has a secret');
      const body = strayAck(subject, 'open');
      expectEqual((await post(subject, '/v1/gossip/message', body, sign('whatever', body))).status, 200, 'status');
      return passed();
    },
});

/** Wraps a check of child connections so that it is skipped if the node has no secret. */
const signedCheck = (run: ChildRun): CheckFunction<Subject> => withSecret(childCheck(run));

export const childSignaturesGroup = group<Subject>('Frame signatures', {
  'child.signature-forms: The node accepts signatures over the re-serialised payload (TypeScript), the raw payload bytes (Go) and CBOR (WebSocket attachment)':
    signedCheck(async (nursery) => {
      const { subject } = nursery;
      const { answerMs } = subject.timing;
      for (const form of ['typescript', 'go'] as const) {
        const child = await nursery.attach(`signs-as-${form}`, { form });
        const id = child.put(subject.key(`tree-<${form}> & "ü"`), form);
        await child.untilAcked(id, answerMs);
      }
      const child = await nursery.dial('signs-as-cbor', { form: 'cbor' }).catch(() => undefined);
      if (child === undefined) return deviation(subject.strict, 'the node does not select repram.tree.1');
      await child.attach(answerMs);
      const id = child.put(subject.key('tree-cbor'), 'cbor');
      await child.socket.frames.waitFor('the ACK for a CBOR frame', 0, answerMs, under(id, 'ack'));
      return passed();
    }),
  'child.signature-outgoing: The node signs every frame so that both TypeScript and Go nodes can verify it (WebSocket attachment)':
    signedCheck(async (nursery) => {
      const { subject } = nursery;
      const { answerMs } = subject.timing;
      const found = new Deviations();
      for (const form of ['typescript', 'cbor'] as const) {
        const child = await nursery.dial(`reads-${form}`, { form }).catch(() => undefined);
        found.unless(child !== undefined, 'the node does not select repram.tree.1');
        if (child === undefined) continue;
        await child.attach(answerMs);
        const home = await subject.peer('home');
        const put = home.message('PUT', { key: subject.key(`tree-<&>-${form}`), data: 'eA==', ttl: 600 });
        await home.deliver(subject.url, put);
        await child.socket.frames.waitFor('the PUT', 0, answerMs, under(put.message_id, 'put'));
        noteSignatures(found, child.socket.frames.since(0));
      }
      return found.verdict(subject.strict);
    }),
  'child.signature-wrong: A hello or other frame with a missing or wrong signature is ignored and closes the socket (WebSocket attachment)':
    signedCheck((nursery) =>
      besideHonest(nursery, async (found) => {
        const { subject } = nursery;
        for (const [name, secret] of [
          ['unsigned', undefined],
          ['wrongly signed', `${subject.secret}x`],
        ] as const) {
          const stranger = await nursery.dial('unsigned');
          const payload = { node_id: stranger.id, enclave: stranger.enclave, address: '', http_port: 1 };
          stranger.socket.sendRaw(encodeFrame('typescript', 'hello', payload, secret));
          await noteEnd(found, subject, stranger, `after the ${name} hello`);
          const child = await nursery.attach('signed-first');
          const key = subject.key(`tree-${name}`);
          const put = child.message('PUT', { key, data: 'eA==', ttl: 600 });
          child.socket.sendRaw(encodeFrame('typescript', 'put', { ...put }, secret));
          await noteEnd(found, subject, child, `after the ${name} PUT`);
          expectEqual((await subject.read(key)).status, 404, `GET of the ${name} write`);
        }
      }),
    ),
});
