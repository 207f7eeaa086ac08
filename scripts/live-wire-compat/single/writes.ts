import { errorText } from '../../../src/basics/error.js';
import { eventually } from '../../lib/node-process.js';
import { type CheckVerdict, deviation, expect, expectEqual, group, passed, quiet, show, skipped } from '../check.js';
import type { Recorder } from '../recorders/recorder.js';
import { parseNodeInfo, parseObject, type WireMessage } from '../wire/message.js';
import type { Subject } from './subject.js';

export const joiningGroup = group<Subject>('Joining', {
  'bootstrap.answer: Bootstrap returns all known nodes, including the responder and the joiner (Bootstrap)': async (
    subject,
  ) => {
    const joiner = await subject.peer('home');
    const given = await joiner.bootstrap(subject.url);
    const refusal = subject.refusalOf(given);
    if (refusal !== undefined) return skipped(refusal);
    expectEqual(given.status, 200, 'status');
    const fields = parseObject(given.text);
    expectEqual(fields?.['success'], true, 'success');
    const listed = Array.isArray(fields?.['peers']) ? fields['peers'] : [];
    const peers = listed.map(parseNodeInfo).filter((info) => info !== undefined);
    const self = peers.find((info) => info.id === subject.nodeId);
    expect(self !== undefined, `the responder is missing: ${show(listed)}`);
    expectEqual(self.enclave ?? 'default', subject.enclave, 'enclave of the responder');
    const own = peers.find((info) => info.id === joiner.id);
    expect(own !== undefined, `the joiner is missing: ${show(listed)}`);
    expectEqual(own.address, joiner.info.address, 'address of the joiner');
    expectEqual(own.http_port, joiner.info.http_port, 'http_port of the joiner');
    expectEqual(own.port, joiner.info.port, 'port of the joiner');
    return passed(`${peers.length} nodes`);
  },
  'bootstrap.default-enclave: A joiner without an enclave is placed in "default" (Bootstrap)': async (subject) => {
    const joiner = await subject.open('no-enclave', 'default');
    const { id, address, port, http_port } = joiner.info;
    const request = { node_id: id, address, gossip_port: port, http_port };
    const given = await joiner.post(subject.url, '/v1/bootstrap', JSON.stringify(request));
    const refusal = subject.refusalOf(given);
    if (refusal !== undefined) return skipped(refusal);
    expectEqual(given.status, 200, 'status');
    await subject.untilListed(id);
    const listed = (await subject.topology()).find((peer) => peer.id === id);
    expectEqual(listed?.enclave, 'default', 'enclave');
    return passed();
  },
  'bootstrap.again: Joining twice with the same id creates only one entry (Bootstrap)': async (subject) => {
    const joiner = await subject.peer('home');
    await subject.join(joiner);
    await subject.join(joiner);
    const entries = (await subject.topology()).filter((peer) => peer.id === joiner.id);
    expectEqual(entries.length, 1, 'entries');
  },
  'bootstrap.announced: The node announces a joiner to its other peers with a SYNC (Bootstrap)': async (subject) => {
    const observer = await subject.peer('home');
    const mark = observer.inbox.mark();
    const joiner = await subject.peer('announced', 'elsewhere');
    const isHearsay = (from: string, id: string | undefined): boolean => from === subject.nodeId && id === joiner.id;
    try {
      await observer.inbox.waitFor('a SYNC about the joiner', mark, subject.timing.answerMs, (message) => {
        return message.type === 'SYNC' && isHearsay(message.from, message.node_info?.id);
      });
    } catch {
      return deviation(subject.strict, `not announced within ${subject.timing.answerMs} ms, like the TypeScript node`);
    }
    return passed();
  },
});

function writeOf(subject: Subject, key: string): (message: WireMessage) => boolean {
  return (message) => message.type === 'PUT' && message.from === subject.nodeId && message.key === key;
}

/** Runs `probe` with all recorders withholding ACKs. Skips the check if other peers could acknowledge. */
async function withoutAcks(subject: Subject, probe: (home: Recorder) => Promise<CheckVerdict>): Promise<CheckVerdict> {
  const home = await subject.peer('home');
  await subject.store(subject.key('warm-up'), 'x');
  const { recorders, others } = await subject.enclavePeers();
  if (others > 0) return skipped(`${others} other peers in enclave ${subject.enclave} would acknowledge`);
  for (const recorder of recorders) recorder.conduct.acknowledges = false;
  try {
    return await probe(home);
  } finally {
    for (const recorder of recorders) recorder.conduct.acknowledges = true;
  }
}

/** Makes a check in which a peer rejects the first two attempts of a write with `status`. */
function busy(status: 429 | 503) {
  return async (subject: Subject): Promise<CheckVerdict> => {
    const recorder = await subject.peer('home');
    const key = subject.key(`busy-${status}`);
    const mark = recorder.inbox.mark();
    let refusals = 2;
    recorder.conduct.status = (message) => {
      if (message.key !== key || refusals === 0) return 200;
      refusals -= 1;
      return status;
    };
    try {
      await subject.store(key, 'x');
      const hasCome = (): boolean => recorder.inbox.since(mark, writeOf(subject, key)).length >= 3;
      await eventually(hasCome, 'the third attempt of the write', subject.timing.answerMs);
    } catch (error) {
      return deviation(subject.strict, errorText(error));
    } finally {
      recorder.conduct.status = () => 200;
    }
    expect(await subject.lists(recorder.id), 'the peer was evicted');
    return passed();
  };
}

export const writesGroup = group<Subject>('Writes from clients', {
  "write.replicated: A client PUT reaches the enclave peer as a PUT message and returns 201 after the peer's ACK (Messages: PUT)":
    async (subject) => {
      const recorder = await subject.peer('home');
      const chance = await subject.chanceOfFanOut();
      if (chance !== undefined) return skipped(chance);
      const ttl = await subject.clampedTtl(600);
      const key = subject.key('replicated');
      const mark = recorder.inbox.mark();
      const bytes = Buffer.from([0, 255, 128, 1]);
      const answer = await subject.put(key, bytes, { 'X-TTL': String(ttl) });
      const message = await recorder.inbox.waitFor('the PUT', mark, subject.timing.answerMs, writeOf(subject, key));
      expectEqual(message.data, bytes.toString('base64'), 'data');
      expectEqual(message.ttl, await subject.originalTtl(key), 'ttl');
      expect(message.message_id !== '', 'message_id is missing');
      const skew = Math.abs(message.timestamp - Date.now() / 1000);
      expect(
        Number.isInteger(message.timestamp) && skew < 300,
        `timestamp ${message.timestamp} is not the current time in seconds`,
      );
      expectEqual(answer.status, 201, 'status');
      return passed(`201 in ${Math.round(answer.elapsedMs)} ms`);
    },
  'write.empty: An empty value is replicated with an empty or missing data field (Messages)': async (subject) => {
    const recorder = await subject.peer('home');
    const key = subject.key('empty-out');
    const mark = recorder.inbox.mark();
    await subject.store(key, '');
    const message = await recorder.inbox.waitFor('the PUT', mark, subject.timing.answerMs, writeOf(subject, key));
    expectEqual(message.data ?? '', '', 'data');
  },
  'write.once: An acknowledged write is sent to a peer only once (Messages: PUT)': async (subject) => {
    const recorder = await subject.peer('home');
    const key = subject.key('once');
    const mark = recorder.inbox.mark();
    await subject.store(key, 'x');
    await quiet(subject.timing.quietMs);
    expectEqual(recorder.inbox.since(mark, writeOf(subject, key)).length, 1, 'PUTs received');
  },
  'write.enclave-only: A write is not sent to members of another enclave (Messages: enclave)': async (subject) => {
    const foreigner = await subject.peer('elsewhere', 'elsewhere');
    const key = subject.key('enclave-only');
    const mark = foreigner.inbox.mark();
    await subject.store(key, 'x');
    await quiet(subject.timing.quietMs);
    expectEqual(foreigner.inbox.since(mark, writeOf(subject, key)).length, 0, 'PUTs received');
  },
  'write.pending: Without ACKs, PUT returns 202 `Accepted (quorum pending)` and the value is still readable (Client API: PUT)':
    (subject) =>
      withoutAcks(subject, async () => {
        const answer = await subject.put(subject.key('pending'), 'x');
        expectEqual(answer.status, 202, 'status');
        expectEqual(answer.text.trim(), 'Accepted (quorum pending)', 'body');
        expectEqual((await subject.read(subject.key('pending'))).status, 200, 'GET');
        return passed(`after ${Math.round(answer.elapsedMs)} ms`);
      }),
  'write.strangers-ack: ACKs from unknown nodes or from other enclaves do not count towards the quorum (Messages: PUT)':
    (subject) =>
      withoutAcks(subject, async (home) => {
        const foreigner = await subject.peer('elsewhere', 'elsewhere');
        home.conduct.onMessage = (message) => {
          if (message.type !== 'PUT') return;
          const echo = { to: message.from, key: message.key ?? '', message_id: message.message_id };
          for (const from of [foreigner.id, `wc-${subject.run}-nobody`, subject.nodeId]) {
            home.deliver(subject.url, home.message('ACK', { ...echo, from })).catch(() => undefined);
          }
        };
        try {
          const answer = await subject.put(subject.key('strangers-ack'), 'x');
          return answer.status === 202
            ? passed()
            : deviation(subject.strict, `status ${answer.status}: the node counted those ACKs`);
        } finally {
          home.conduct.onMessage = () => undefined;
        }
      }),
  'write.busy-429: A peer that answers 429 gets the write again and stays a member (Client API: rate limit)': busy(429),
  'write.busy-503: A peer that answers 503 gets the write again and stays a member (Client API: rate limit)': busy(503),
});

const base64 = (text: string): string => Buffer.from(text).toString('base64');

function ackFor(subject: Subject, messageId: string): (message: WireMessage) => boolean {
  return (message) => message.type === 'ACK' && message.from === subject.nodeId && message.message_id === messageId;
}

async function deliver(subject: Subject, recorder: Recorder, message: WireMessage): Promise<void> {
  const answer = await recorder.deliver(subject.url, message);
  expectEqual(answer.status, 200, `status for ${message.type}`);
  expectEqual(parseObject(answer.text)?.['success'], true, `"success" in the response to ${message.type}`);
}

export const deliveriesGroup = group<Subject>('Writes from peers', {
  'delivery.applied: A PUT from a peer returns 200 {"success":true}, is stored, and is acknowledged directly to the sender (Messages: PUT)':
    async (subject) => {
      const recorder = await subject.peer('home');
      const key = subject.key('delivered');
      const ttl = await subject.clampedTtl(600);
      const put = recorder.message('PUT', { key, data: base64('via gossip'), ttl });
      const mark = recorder.inbox.mark();
      await deliver(subject, recorder, put);
      const isAck = ackFor(subject, put.message_id);
      const ack = await recorder.inbox.waitFor('the ACK', mark, subject.timing.answerMs, isAck);
      expectEqual(ack.to, recorder.id, 'to');
      expectEqual(ack.key, key, 'key');
      const answer = await subject.read(key);
      expectEqual(answer.status, 200, 'GET');
      expectEqual(answer.text, 'via gossip', 'value');
      expectEqual(answer.headers['x-original-ttl'], String(ttl), 'X-Original-TTL');
    },
  'delivery.empty: A PUT without data stores an empty value (Messages)': async (subject) => {
    const recorder = await subject.peer('home');
    const key = subject.key('delivered-empty');
    await deliver(subject, recorder, recorder.message('PUT', { key, ttl: await subject.clampedTtl(600) }));
    const answer = await subject.read(key);
    expectEqual(answer.status, 200, 'GET');
    expectEqual(answer.body.length, 0, 'bytes');
  },
  'delivery.unknown-fields: Unknown fields are ignored and field order does not matter (Transport)': async (
    subject,
  ) => {
    const recorder = await subject.peer('home');
    const key = subject.key('unknown-fields');
    const put = recorder.message('PUT', { key, data: base64('x'), ttl: await subject.clampedTtl(600) });
    const shuffled = Object.fromEntries(Object.entries({ ...put, zz_new: { deep: [1, null] }, hop: 3 }).reverse());
    const mark = recorder.inbox.mark();
    const answer = await recorder.post(subject.url, '/v1/gossip/message', JSON.stringify(shuffled));
    expectEqual(answer.status, 200, 'status');
    await recorder.inbox.waitFor('the ACK', mark, subject.timing.answerMs, ackFor(subject, put.message_id));
    expectEqual((await subject.read(key)).text, 'x', 'value');
  },
  'delivery.dedup: A second PUT with the same message id returns 200 and changes nothing (Messages: message_id)':
    async (subject) => {
      const recorder = await subject.peer('home');
      const key = subject.key('dedup');
      const put = recorder.message('PUT', { key, data: base64('first'), ttl: await subject.clampedTtl(600) });
      const mark = recorder.inbox.mark();
      await deliver(subject, recorder, put);
      await deliver(subject, recorder, { ...put, data: base64('second') });
      await quiet(subject.timing.quietMs);
      expectEqual((await subject.read(key)).text, 'first', 'value');
      const acks = recorder.inbox.since(mark, ackFor(subject, put.message_id)).length;
      expect(acks >= 1, 'neither PUT was acknowledged');
      return passed(`ACKs for two deliveries: ${acks}`, { acks });
    },
  'delivery.overwrite: A later PUT with a new message id replaces the value (Messages: message_id)': async (
    subject,
  ) => {
    const recorder = await subject.peer('home');
    const key = subject.key('delivered-twice');
    const ttl = await subject.clampedTtl(600);
    await deliver(subject, recorder, recorder.message('PUT', { key, data: base64('first'), ttl }));
    const second = recorder.message('PUT', { key, data: base64('second'), ttl });
    await deliver(subject, recorder, { ...second, timestamp: second.timestamp + 1 });
    expectEqual((await subject.read(key)).text, 'second', 'value');
  },
  'delivery.stranger: A PUT from an unknown node is not acknowledged and does not make the sender a member (Messages: PUT)':
    async (subject) => {
      const recorder = await subject.peer('home');
      const from = `wc-${subject.run}-stranger`;
      const key = subject.key('from-stranger');
      const put = recorder.message('PUT', { from, key, data: base64('x'), ttl: await subject.clampedTtl(600) });
      const mark = recorder.inbox.mark();
      await deliver(subject, recorder, put);
      await quiet(subject.timing.quietMs);
      expectEqual(recorder.inbox.since(mark, ackFor(subject, put.message_id)).length, 0, 'ACKs received');
      expect(!(await subject.lists(from)), 'the unknown sender is listed as a peer');
      const { status } = await subject.read(key);
      return passed(status === 200 ? 'the write is applied' : `the write is not applied (${status})`);
    },
  'delivery.not-forwarded: A node with up to 10 enclave peers does not forward the writes it receives (Messages: fan-out)':
    async (subject) => {
      const home = await subject.peer('home');
      const second = await subject.peer('second');
      const chance = await subject.chanceOfFanOut();
      if (chance !== undefined) return skipped(chance);
      const put = home.message('PUT', {
        key: subject.key('no-forward'),
        data: base64('x'),
        ttl: await subject.clampedTtl(600),
      });
      const marks = [home.inbox.mark(), second.inbox.mark()] as const;
      await deliver(subject, home, put);
      await quiet(subject.timing.quietMs);
      const same = (message: WireMessage): boolean => message.type === 'PUT' && message.message_id === put.message_id;
      expectEqual(second.inbox.since(marks[1], same).length, 0, 'copies at another peer');
      expectEqual(home.inbox.since(marks[0], same).length, 0, 'copies sent back to the sender');
      return passed();
    },
  'delivery.ttl-clamped: An out-of-range TTL from a peer is clamped too (Client API: PUT)': async (subject) => {
    const recorder = await subject.peer('home');
    const { max } = await subject.ttlBounds();
    const key = subject.key('delivered-long');
    await deliver(subject, recorder, recorder.message('PUT', { key, data: base64('x'), ttl: max * 2 }));
    const ttl = await subject.originalTtl(key);
    return ttl === max ? passed() : deviation(subject.strict, `a TTL of ${max * 2} s became ${ttl}`);
  },
  'delivery.inert: An unknown type, the reserved GET type and an unexpected ACK return 200 and have no effect (Messages: type)':
    async (subject) => {
      const recorder = await subject.peer('home');
      for (const type of ['WAT', 'GET', 'ACK']) {
        const key = subject.key(`inert-${type}`);
        await deliver(subject, recorder, recorder.message(type, { key, data: base64('x'), ttl: 600 }));
        expectEqual((await subject.read(key)).status, 404, `GET after ${type}`);
      }
    },
  'delivery.not-json: A body with invalid JSON returns 400 `Invalid JSON` (recorded: {not json)': async (subject) => {
    const recorder = await subject.peer('home');
    for (const path of ['/v1/gossip/message', '/v1/bootstrap']) {
      const answer = await recorder.post(subject.url, path, '{not json');
      expectEqual(answer.status, 400, path);
      expect(answer.text.trim() === 'Invalid JSON', `body of ${path}: ${show(answer.text)}`);
    }
  },
});
