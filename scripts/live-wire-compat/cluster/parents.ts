import { errorText } from '../../../src/basics/error.js';
import {
  type CheckVerdict,
  Deviations,
  deviation,
  expect,
  expectEqual,
  group,
  lacking,
  passed,
  quiet,
  show,
  skipped,
} from '../check.js';
import type { ChildRecorder } from '../recorders/child-recorder.js';
import type { Recorder } from '../recorders/recorder.js';
import { Nursery, WRITES_OVER_HTTP } from '../single/nursery.js';
import { Subject } from '../single/subject.js';
import { SOPHOLETH } from '../wire/dialect.js';
import type { WireFrame } from '../wire/frame.js';
import { isObject } from '../wire/message.js';
import { type Arena, checkOfEachKind } from './arena.js';
import type { Kind, KindNode } from './nodes.js';

interface Parenthood {
  readonly node: KindNode;
  readonly subject: Subject;
  readonly nursery: Nursery;
  readonly strict: boolean;
  /** Members that the node can offer as alternative parents: one in its enclave and one in another. */
  readonly peers: readonly [Recorder, Recorder];
}

const MAX_ALTERNATIVES = 5;

/** Runs `probe` against a new node that accepts `maxChildren` children and has two recorders as peers. */
async function withParent(
  arena: Arena,
  kind: Kind,
  maxChildren: number,
  probe: (parenthood: Parenthood) => Promise<CheckVerdict>,
): Promise<CheckVerdict> {
  const cluster = arena.newCluster({
    prefix: `wc-${arena.run}-parent`,
    environment: { REPRAM_MAX_CHILDREN: String(maxChildren), REPRAM_WRITE_TIMEOUT: '2' },
    enclave: 'wire-compat',
  });
  const strict = arena.isStrictFor(kind);
  let subject: Subject | undefined;
  let nursery: Nursery | undefined;
  try {
    const node = await cluster.add(kind);
    subject = await Subject.meet({ url: node.base, strict });
    const peers = [await subject.peer('home'), await subject.peer('elsewhere', 'elsewhere')] as const;
    nursery = new Nursery(subject);
    return await probe({ node, subject, nursery, strict, peers });
  } finally {
    await nursery?.close();
    await cluster.stop();
    await subject?.close();
  }
}

/** Checks the reason and the alternative parents in a goodbye frame. */
function noteGoodbye(found: Deviations, frame: WireFrame, reason: string, [near]: Parenthood['peers']): void {
  const { reason: said, alternative_parents: named } = frame.payload;
  expectEqual(said, reason, 'reason');
  expect(Array.isArray(named), `alternative_parents is not an array: ${show(named)}`);
  const [first] = named;
  found.unless(named.length <= MAX_ALTERNATIVES, `too many alternatives: ${named.length}`);
  found.unless(named.every(isWellFormed), `alternatives without an id or an address: ${show(named)}`);
  found.unless(
    isObject(first) && first['id'] === near.id && first['http_port'] === near.info.http_port,
    `the peer in the same enclave is not the first alternative: ${show(first)}`,
  );
}

function isWellFormed(alternative: unknown): boolean {
  if (!isObject(alternative)) return false;
  const { id, address, http_port: port } = alternative;
  return typeof id === 'string' && id !== '' && typeof address === 'string' && Number.isInteger(port);
}

/** Sends a hello to a full node and checks how it refuses. */
async function noteRefusal(found: Deviations, { subject, peers }: Parenthood, child: ChildRecorder): Promise<void> {
  child.hello();
  const { answerMs } = subject.timing;
  const frame = await child.socket.frames.waitFor('the goodbye', 0, answerMs, ({ type }) => type === 'goodbye');
  noteGoodbye(found, frame, 'at capacity', peers);
  const closing = await child.socket.untilEnded('after the goodbye', answerMs);
  found.unless(closing.code === 1000, `closed with ${closing.code}`);
  expectEqual(child.socket.frames.since(0, ({ type }) => type === 'welcome').length, 0, 'welcomes');
}

export const parentsGroup = group<Arena>(
  'Parents that are full or shutting down',
  {
    'parent.no-room-at-all: With REPRAM_MAX_CHILDREN=0, a hello gets an "at capacity" goodbye with alternatives and close code 1000 (WebSocket attachment)':
      checkOfEachKind((arena, kind) =>
        withParent(arena, kind, 0, async (parenthood) => {
          const child = await parenthood.nursery.dial('refused').catch(errorText);
          if (typeof child === 'string') return lacking(parenthood.strict, child);
          const found = new Deviations();
          await noteRefusal(found, parenthood, child);
          return found.verdict(parenthood.strict);
        }),
      ),
    'parent.full: With REPRAM_MAX_CHILDREN=1, a second child is refused, the first stays attached, and its slot is freed when it leaves (WebSocket attachment)':
      checkOfEachKind((arena, kind) =>
        withParent(arena, kind, 1, async (parenthood) => {
          const { nursery, subject, strict } = parenthood;
          const first = await nursery.attach('first').catch(errorText);
          if (typeof first === 'string') return lacking(strict, first);
          const found = new Deviations();
          await noteRefusal(found, parenthood, await nursery.dial('second'));
          await first.socket.pinged(subject.timing.answerMs);
          first.leave();
          await first.socket.untilEnded('after the child left', subject.timing.answerMs);
          const third = await nursery.attach('third').catch(() => undefined);
          found.unless(third !== undefined, 'the slot was not freed after the child left');
          return found.verdict(strict);
        }),
      ),
    'parent.shutdown: On SIGTERM, each child gets one "shutdown" goodbye with alternatives and close code 1001 (WebSocket attachment)':
      checkOfEachKind((arena, kind) =>
        withParent(arena, kind, 10, async (parenthood) => {
          const { nursery, node, subject, strict, peers } = parenthood;
          const first = await nursery.attach('first').catch(errorText);
          if (typeof first === 'string') return lacking(strict, first);
          const children = [first, await nursery.attach('second')];
          const stopping = node.stop();
          const found = new Deviations();
          for (const { socket } of children) {
            const { answerMs } = subject.timing;
            const frame = await socket.frames.waitFor('the goodbye', 0, answerMs, ({ type }) => type === 'goodbye');
            noteGoodbye(found, frame, 'shutdown', peers);
            const closing = await socket.untilEnded('after the goodbye', answerMs);
            found.unless(closing.code === 1001, `closed with ${closing.code}`);
            const goodbyes = socket.frames.since(0, ({ type }) => type === 'goodbye').length;
            found.unless(goodbyes === 1, `received ${goodbyes} goodbyes instead of one`);
          }
          await stopping;
          return found.verdict(strict);
        }),
      ),
    'parent.shutdown-writes: A write that a child sends between the goodbye and the close reaches the mesh (none: upstream nodes have no grace period)':
      checkOfEachKind((arena, kind) =>
        withParent(arena, kind, 10, async ({ nursery, node, subject, strict, peers: [home] }) => {
          if (subject.dialect === SOPHOLETH) return skipped(WRITES_OVER_HTTP);
          const child = await nursery.attach('last-words').catch(errorText);
          if (typeof child === 'string') return lacking(strict, child);
          const stopping = node.stop();
          const isGoodbye = ({ type }: WireFrame): boolean => type === 'goodbye';
          await child.socket.frames.waitFor('the goodbye', 0, subject.timing.answerMs, isGoodbye);
          const id = child.put(subject.key('last-words'), 'x');
          await stopping;
          await quiet(subject.timing.quietMs);
          const copies = home.inbox.since(0, ({ message_id }) => message_id === id).length;
          return copies > 0 ? passed() : deviation(strict, 'the write was lost');
        }),
      ),
  },
  { apart: true },
);
