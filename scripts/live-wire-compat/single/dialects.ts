import { eventually } from '../../lib/node-process.js';
import { expect, expectEqual, group, lacking, passed, quiet, skipped } from '../check.js';
import { isPutOf } from '../recorders/recorder.js';
import { DIALECTS, type Dialect, SOPHOLETH } from '../wire/dialect.js';
import { signatureHeaders, type WireMessage } from '../wire/message.js';
import type { Subject } from './subject.js';

/** Whether the node accepts the dialect's signature, and answers its request for members. */
async function speaks(subject: Subject, dialect: Dialect): Promise<boolean> {
  const home = await subject.peer('home');
  const asker = await subject.peer(`asks-${dialect.name}`, 'elsewhere');
  const body = JSON.stringify(asker.message(dialect.syncRequest, { node_info: asker.info }));
  const headers = signatureHeaders(subject.secret, body, dialect);
  const { status } = await subject.request({ method: 'POST', path: '/v1/gossip/message', headers, body });
  if (status !== 200) return false;
  const namesHome = ({ from, node_info }: WireMessage): boolean => from === subject.nodeId && node_info?.id === home.id;
  return asker.inbox.waitFor('a SYNC', 0, subject.timing.answerMs, namesHome).then(
    () => true,
    () => false,
  );
}

export const dialectsGroup = group<Subject>('Dialects', {
  "dialect.asks: The node asks a peer for its members in that peer's dialect (Messages: SYNC)": async (subject) => {
    if ((await subject.topology()).length > 1) return skipped('the node has other peers, so its sync is random');
    const { inbox } = await subject.peer('home');
    const { syncRequest } = subject.dialect;
    return inbox
      .waitFor(syncRequest, 0, subject.timing.answerMs, ({ type }) => type === syncRequest)
      .then(
        () => passed(),
        () => lacking(subject.strict, `no ${syncRequest} yet; upstream nodes ask every 30 s`),
      );
  },
  'dialect.spoken: The node speaks the dialect of the fake peers, and may speak the other one too (Messages: SYNC)':
    async (subject) => {
      const spoken: string[] = [];
      for (const dialect of DIALECTS) if (await speaks(subject, dialect)) spoken.push(dialect.name);
      const detail = `speaks ${spoken.join(' and ') || 'neither dialect'}`;
      expect(spoken.includes(subject.dialect.name), detail);
      return passed(detail, { dialects: spoken.join(',') });
    },
  'dialect.origin [info]: A joiner with http_origin is reached there, and not at its own port (Sopholeth: http_origin)':
    async (subject) => {
      if (subject.dialect !== SOPHOLETH) return skipped('only Sopholeth has that field');
      const proxy = await subject.open('proxied', 'elsewhere');
      const hidden = await subject.open('hidden', 'elsewhere');
      const { id, address, http_port: port } = proxy.info;
      const origin = `http://${address.includes(':') ? `[${address}]` : address}:${port}`;
      Object.assign(proxy.info, { http_port: hidden.info.http_port, http_origin: origin });
      await proxy.post(subject.url, '/v1/bootstrap', JSON.stringify({ ...proxy.info, node_id: id }));
      await proxy.deliver(subject.url, proxy.message('PING', { to: subject.nodeId }));
      await proxy.inbox.waitFor('the PONG', 0, subject.timing.answerMs, ({ type }) => type === 'PONG');
      expectEqual(hidden.requests.length, 0, 'requests that bypassed the origin');
      return passed();
    },
  'dialect.refused [info]: A value that gets 413 is sent once, and a later missed write is resent (Sopholeth: size limit)':
    async (subject) => {
      const { conduct, inbox } = await subject.peer('home');
      const large = subject.key('refused');
      const missed = subject.key('missed');
      const attempts = (key: string): number => inbox.since(0, (message) => message.key === key).length;
      conduct.status = ({ key }) => {
        if (key === large) return 413;
        return key === missed && attempts(missed) === 0 ? 503 : 200;
      };
      try {
        for (const key of [large, missed]) await subject.store(key, 'x');
        await eventually(() => attempts(missed) > 1, 'the missed write to be resent', subject.timing.answerMs);
        await quiet(subject.timing.quietMs);
        expectEqual(attempts(large), 1, 'attempts with the refused value');
      } finally {
        conduct.status = () => 200;
      }
    },
  'dialect.keys: A key with a slash is not sent to a Sopholeth peer, and later writes are (Sopholeth: keys)': async (
    subject,
  ) => {
    if (subject.dialect !== SOPHOLETH) return skipped('only Sopholeth refuses such a write');
    const home = await subject.peer('home');
    const slash = subject.key('with/slash');
    const plain = subject.key('without-slash');
    await subject.put(slash, 'x');
    await subject.store(plain, 'x');
    await home.processed.waitFor('the later write', 0, subject.timing.answerMs, isPutOf(plain));
    expectEqual(home.inbox.since(0, isPutOf(slash)).length, 0, 'PUTs with that key');
    return passed();
  },
  'dialect.full [info]: A write that a full peer refuses with 500 reaches it once it has room, although it ignores the same message id (Sopholeth: full nodes)':
    async (subject) => {
      if (subject.dialect !== SOPHOLETH) return skipped('only Sopholeth remembers such a write');
      const home = await subject.peer('home');
      const key = subject.key('full');
      home.conduct.status = (message) =>
        message.key === key && home.inbox.since(0, isPutOf(key)).length === 0 ? 500 : 200;
      try {
        await subject.store(key, 'x');
        await home.processed.waitFor('the write to be stored', 0, subject.timing.answerMs, isPutOf(key));
        return passed();
      } finally {
        home.conduct.status = () => 200;
      }
    },
});
