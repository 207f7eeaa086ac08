import { eventually } from '../../lib/node-process.js';
import { deviation, expect, expectEqual, group, lacking, passed, quiet, show, skipped } from '../check.js';
import type { Received, Recorder } from '../recorders/recorder.js';
import { SOPHOLETH } from '../wire/dialect.js';
import type { WireMessage } from '../wire/message.js';
import { faultByOldRules } from '../wire/message.js';
import type { Subject } from './subject.js';

export const livenessGroup = group<Subject>('Liveness', {
  "liveness.pong: A PING from a known peer gets a PONG with the node's node_info in a separate POST (Messages: PING)":
    async (subject) => {
      const recorder = await subject.peer('home');
      const mark = recorder.inbox.mark();
      const answer = await recorder.deliver(subject.url, recorder.message('PING', { to: subject.nodeId }));
      expectEqual(answer.status, 200, 'status');
      const message = await recorder.inbox.waitFor('the PONG', mark, subject.timing.answerMs, (candidate) => {
        return candidate.type === 'PONG' && candidate.from === subject.nodeId;
      });
      expectEqual(message.to, recorder.id, 'to');
      expectEqual(message.node_info?.id, subject.nodeId, 'node_info.id');
      expectEqual(message.node_info?.enclave ?? 'default', subject.enclave, 'node_info.enclave');
      expect((message.node_info?.http_port ?? 0) > 0, 'node_info.http_port');
    },
  "liveness.pong-named: A PONG repeats the PING's message id in in_reply_to, or Sopholeth evicts the node (Sopholeth: in_reply_to)":
    async (subject) => {
      if (subject.dialect !== SOPHOLETH) return skipped('only Sopholeth has that field');
      const recorder = await subject.peer('home');
      const mark = recorder.inbox.mark();
      const ping = recorder.message('PING', { to: subject.nodeId });
      await recorder.deliver(subject.url, ping);
      const pong = await recorder.inbox.waitFor('the PONG', mark, subject.timing.answerMs, (message) => {
        return message.type === 'PONG' && message.from === subject.nodeId;
      });
      expectEqual(pong.in_reply_to, ping.message_id, 'in_reply_to');
      return passed();
    },
  'liveness.pong-each: Three PINGs get three PONGs (Messages: PING)': async (subject) => {
    const recorder = await subject.peer('home');
    const mark = recorder.inbox.mark();
    for (let count = 0; count < 3; count += 1) {
      await recorder.deliver(subject.url, recorder.message('PING', { to: subject.nodeId }));
    }
    await quiet(subject.timing.quietMs);
    const pongs = recorder.inbox.since(mark, (message) => message.type === 'PONG');
    expectEqual(pongs.filter((message) => message.from === subject.nodeId).length, 3, 'PONGs');
  },
  'liveness.stranger: A PING from an unknown node gets no PONG and does not make the sender a member (Messages: PING)':
    async (subject) => {
      const recorder = await subject.peer('home');
      const from = `wc-${subject.run}-ping-stranger`;
      const mark = recorder.inbox.mark();
      const answer = await recorder.deliver(subject.url, recorder.message('PING', { from, to: subject.nodeId }));
      expectEqual(answer.status, 200, 'status');
      await quiet(subject.timing.quietMs);
      const pongs = recorder.inbox.since(mark, (message) => message.type === 'PONG' && message.to === from);
      expectEqual(pongs.length, 0, 'PONGs');
      expect(!(await subject.lists(from)), 'the unknown sender is listed as a peer');
    },
  'liveness.stray-pong: An unsolicited PONG returns 200 and triggers no reply (Messages: PING)': async (subject) => {
    const recorder = await subject.peer('home');
    const mark = recorder.inbox.mark();
    const message = recorder.message('PONG', { to: subject.nodeId, node_info: recorder.info });
    const { status } = await recorder.deliver(subject.url, message);
    await quiet(subject.timing.quietMs);
    const pongs = recorder.inbox.since(mark, (candidate) => candidate.type === 'PONG');
    expectEqual(pongs.length, 0, 'PONGs in reply');
    if (status === 500 && subject.ownDialect === SOPHOLETH) return deviation(subject.strict, 'refuses it with 500');
    expectEqual(status, 200, 'status');
    return passed();
  },
  'liveness.busy-peer: A peer that answers PINGs with 429 for five seconds is not evicted (Client API: rate limit)':
    async (subject) => {
      const recorder = await subject.peer('busy', 'elsewhere');
      recorder.conduct.status = (message) => (message.type === 'PING' ? 429 : 200);
      const mark = recorder.inbox.mark();
      try {
        await quiet(Math.min(5000, subject.timing.answerMs));
      } finally {
        recorder.conduct.status = () => 200;
      }
      const pings = recorder.inbox.since(mark, (message) => message.type === 'PING').length;
      expect(await subject.lists(recorder.id), `evicted after ${pings} PINGs`);
      return passed(`${pings} PINGs refused`, { pings });
    },
});

/** The shortest time that any timing profile waits for a PONG. */
const PONG_TIMEOUT_MS = 250;
const MAX_STORM_ROUNDS = 25;

/**
 * How many times a node may announce itself to a new peer with a SYNC: once as a reply and once in its regular sync. If
 * one of the peer's PONGs was late, the node may also introduce itself, because the peer may not know it.
 */
function allowedSelfSyncs(peer: Recorder): number {
  return peer.slowestPongMs < PONG_TIMEOUT_MS ? 2 : 3;
}

function isSelfSync(subject: Subject): (message: WireMessage) => boolean {
  return (message) =>
    message.type === 'SYNC' && message.from === subject.nodeId && message.node_info?.id === subject.nodeId;
}

/**
 * Imitates an upstream node: whenever the node under test announces itself with a SYNC, replies with a SYNC. Returns
 * the number of announcements.
 */
async function echoSyncs(subject: Subject, echo: Recorder): Promise<number> {
  const isSelf = isSelfSync(subject);
  let rounds = 0;
  echo.conduct.onMessage = (message) => {
    if (!isSelf(message) || rounds >= MAX_STORM_ROUNDS) return;
    rounds += 1;
    echo.deliver(subject.url, echo.message('SYNC', { node_info: echo.info })).catch(() => undefined);
  };
  const mark = echo.inbox.mark();
  await echo.deliver(subject.url, echo.message(subject.dialect.syncRequest, { node_info: echo.info }));
  await quiet(subject.timing.quietMs * 2);
  echo.conduct.onMessage = () => undefined;
  return echo.inbox.since(mark, isSelf).length;
}

async function tellsOf(subject: Subject, teller: Recorder, name: string): Promise<number> {
  const other = await subject.open(name, 'elsewhere');
  const mark = teller.inbox.mark();
  const message = teller.message('SYNC', { node_info: other.info });
  expectEqual((await teller.deliver(subject.url, message)).status, 200, 'status');
  await subject.untilListed(other.id);
  await quiet(subject.timing.quietMs);
  return teller.inbox.since(mark, isSelfSync(subject)).length;
}

/** Lets a second probe go without a PONG. Timing out is fine, because an overloaded node skips probes. */
async function untilSecondProbe({ timing }: Subject, { inbox }: Recorder): Promise<void> {
  const second = (): boolean => inbox.since(0, ({ type }) => type === 'PING').length >= 2;
  await eventually(second, 'a second PING', timing.answerMs, 50).catch(() => {});
  await quiet(timing.quietMs);
}

/** Must run before other peers join, because the regular sync picks one peer at random. */
export const latePongGroup = group<Subject>('Late PONGs', {
  'sync.late-pong: A peer whose PONGs are late gets one introduction, besides the reply and the regular sync (Messages: SYNC)':
    async (subject) => {
      if ((await subject.topology()).length > 1) return skipped('the node has other peers, so its sync is random');
      const late = await subject.open('late', 'elsewhere');
      let sendPongs = (): void => undefined;
      late.conduct.beforePong = new Promise((resolve) => {
        sendPongs = resolve;
      });
      const announcements = (): number => late.inbox.since(0, isSelfSync(subject)).length;
      try {
        await subject.join(late);
        const unprompted = eventually(async () => announcements() >= 2, 'two SYNCs', subject.timing.answerMs, 50);
        if ((await unprompted.catch(() => undefined)) === undefined) {
          return lacking(subject.strict, `expected an introduction and a regular sync, got ${announcements()} SYNCs`);
        }
        await untilSecondProbe(subject, late);
        await echoSyncs(subject, late);
        expectEqual(announcements(), 3, 'SYNCs in which the node announces itself');
        expectEqual(allowedSelfSyncs(late), 3, 'SYNCs that the other checks would allow');
        return passed();
      } finally {
        sendPongs();
      }
    },
});

export const topologySyncGroup = group<Subject>('Topology', {
  'sync.introduces: A SYNC in which the sender announces itself makes the sender a member (Messages: SYNC)': async (
    subject,
  ) => {
    const newcomer = await subject.open('by-sync', 'elsewhere');
    const message = newcomer.message('SYNC', { node_info: newcomer.info });
    expectEqual((await newcomer.deliver(subject.url, message)).status, 200, 'status');
    await subject.untilListed(newcomer.id);
    const listed = (await subject.topology()).find((peer) => peer.id === newcomer.id);
    expectEqual(listed?.http_port, newcomer.info.http_port, 'http_port');
    expectEqual(listed?.enclave, 'elsewhere', 'enclave');
  },
  'sync.answered: A request for members is answered with one SYNC per known node, including the responder (Messages: SYNC)':
    async (subject) => {
      await subject.peer('home');
      const asker = await subject.peer('asker', 'elsewhere');
      const before = await subject.topology();
      const mark = asker.inbox.mark();
      await asker.deliver(subject.url, asker.message(subject.dialect.syncRequest, { node_info: asker.info }));
      await asker.inbox.waitFor("the node's SYNC about itself", mark, subject.timing.answerMs, isSelfSync(subject));
      await quiet(subject.timing.quietMs);
      const after = new Set((await subject.topology()).map((peer) => peer.id));
      const told = asker.inbox
        .since(mark, (message) => message.type === 'SYNC' && message.from === subject.nodeId)
        .map((message) => message.node_info?.id);
      for (const { id } of before.filter((peer) => peer.id !== asker.id && after.has(peer.id))) {
        expect(told.includes(id), `no SYNC for ${id}, although /v1/topology lists it`);
      }
      const timesTold = (id: string | undefined): number => told.filter((other) => other === id).length;
      const excessive = told.filter((id) => timesTold(id) > (id === subject.nodeId ? allowedSelfSyncs(asker) : 1));
      expect(excessive.length === 0, `too many SYNCs about ${show([...new Set(excessive)])}`);
      return passed(`${told.length} SYNCs`);
    },
  'sync.storm: A peer that answers every SYNC with its own gets only one reply per interval, which prevents a storm (Messages: SYNC, trap)':
    async (subject) => {
      const echo = await subject.peer('echo', 'elsewhere');
      const syncs = await echoSyncs(subject, echo);
      expect(syncs >= 1, 'the first SYNC got no reply');
      if (syncs <= allowedSelfSyncs(echo)) return passed(`${syncs} answers`, { answers: syncs });
      return deviation(subject.strict, `known defect: ${syncs} answers in ${subject.timing.quietMs * 2} ms`, {
        answers: syncs,
      });
    },
  'sync.hearsay: A SYNC about a third node makes that node a member and gets no reply (Messages: SYNC)': async (
    subject,
  ) => {
    const teller = await subject.peer('teller', 'elsewhere');
    // A single SYNC could be a coincidence, because nodes also send them unprompted. Fail only if one follows both
    // attempts.
    const first = await tellsOf(subject, teller, 'hearsay-1');
    const second = first === 0 ? 0 : await tellsOf(subject, teller, 'hearsay-2');
    expect(first === 0 || second === 0, 'the node replied to a SYNC about a third node');
  },
  'sync.about-the-node: A SYNC about the node itself does not make it its own peer (Messages: SYNC)': async (
    subject,
  ) => {
    const home = await subject.peer('home');
    const info = { ...home.info, id: subject.nodeId };
    await home.deliver(subject.url, home.message('SYNC', { node_info: info }));
    expect(!(await subject.lists(subject.nodeId)), 'the node lists itself');
    expectEqual((await subject.json('/v1/health'))['node_id'], subject.nodeId, 'node_id');
  },
});

const MESSAGES = '/v1/gossip/message';
const PATHS: ReadonlySet<string> = new Set([MESSAGES, '/v1/bootstrap']);

/** Closes one peer and makes another unresponsive, to provoke the messages that a node sends about failures. */
async function loseTwoPeers(subject: Subject): Promise<void> {
  const mortal = await subject.join(await subject.open('mortal', 'elsewhere'));
  const mute = await subject.join(await subject.open('mute', 'elsewhere'));
  await untilProbed(subject, mute);
  mute.conduct.answers = false;
  await mortal.close();
  await Promise.all([untilGone(subject, mortal), untilGone(subject, mute)]);
  await quiet(subject.timing.quietMs);
  await mute.close();
}

/**
 * Waits until the node has probed the peer once. A node only asks others about a peer that has answered before. Timing
 * out is fine, because an upstream node may not probe this soon.
 */
async function untilProbed({ timing }: Subject, { inbox }: Recorder): Promise<void> {
  await inbox.waitFor('PING', 0, timing.answerMs, ({ type }) => type === 'PING').catch(() => {});
  // Give the other nodes time to learn about the peer and probe it too.
  await quiet(timing.quietMs);
}

/**
 * Waits until the peer is evicted. Timing out is fine: an upstream node may take longer, and then we check only what it
 * has sent so far.
 */
async function untilGone(subject: Subject, { id }: Recorder): Promise<void> {
  await eventually(async () => !(await subject.lists(id)), 'eviction', subject.timing.answerMs, 50).catch(() => {});
}

function faultOf({ path, raw }: Received): string | undefined {
  if (!PATHS.has(path)) return `a request to ${path}`;
  // `raw` is empty if the body was too long to record, which only happens for writes with large values.
  return path === MESSAGES && raw !== '' ? faultByOldRules(raw) : undefined;
}

export const oldPeersGroup = group<Subject>('Upstream peers', {
  'peers.old-protocol: Peers that announce no extensions receive only wire v1 messages, even when a peer dies (Messages: type)':
    async (subject) => {
      await subject.peer('home');
      await subject.peer('observer', 'elsewhere');
      await loseTwoPeers(subject);
      const received = subject.recorders.flatMap((recorder) => recorder.requests);
      const faults = new Set(received.map(faultOf).filter((fault) => fault !== undefined));
      expect(
        faults.size === 0,
        `upstream peers received requests they don't support: ${[...faults].slice(0, 5).join('; ')}`,
      );
      expect(received.length > 0, 'the peers received no requests');
      return passed(`${received.length} messages`);
    },
});
