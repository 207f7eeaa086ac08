import { errorText } from '../../../src/basics/error.js';
import { eventually } from '../../lib/node-process.js';
import {
  type CheckFunction,
  type CheckVerdict,
  Deviations,
  expect,
  expectEqual,
  lacking,
  noted,
  remembered,
  skipped,
} from '../check.js';
import { ChildRecorder } from '../recorders/child-recorder.js';
import type { Recorder } from '../recorders/recorder.js';
import { SOPHOLETH } from '../wire/dialect.js';
import type { FrameForm, WireFrame } from '../wire/frame.js';
import { isObject } from '../wire/message.js';
import type { Subject } from './subject.js';

interface ChildSettings {
  readonly enclave?: string;
  readonly form?: FrameForm;
  /** Overrides the id derived from the name. */
  readonly id?: string;
  /** Makes a Sopholeth transient that nobody can dial. */
  readonly isHidden?: boolean;
}

/** The children that one check attaches to the node under test. */
export class Nursery {
  readonly subject: Subject;
  /** The list stays small, because a check attaches only a few children. */
  readonly #children: ChildRecorder[] = [];

  constructor(subject: Subject) {
    this.subject = subject;
  }

  /** Opens a socket without sending a hello. */
  async dial(name: string, settings: ChildSettings = {}, peer?: Recorder): Promise<ChildRecorder> {
    const { url, run, enclave, secret } = this.subject;
    const child = await ChildRecorder.dial({
      url,
      id: settings.id ?? `wc-${run}-${name}`,
      enclave: settings.enclave ?? enclave,
      form: settings.form ?? 'typescript',
      ...(secret === undefined ? {} : { secret }),
      ...(peer === undefined ? {} : { peer }),
    });
    this.#children.push(child);
    return child;
  }

  async attach(name: string, settings: ChildSettings = {}): Promise<ChildRecorder> {
    return (await this.welcomed(name, settings)).child;
  }

  async welcomed(name: string, settings: ChildSettings = {}): Promise<{ child: ChildRecorder; welcome: WireFrame }> {
    const child = await this.dial(name, settings, await this.join(name, settings));
    return { child, welcome: await child.attach(this.subject.timing.answerMs) };
  }

  /** A Sopholeth transient joins as a peer before it says hello under the same id. Other transients don't. */
  async join(name: string, { enclave, isHidden = false }: ChildSettings = {}): Promise<Recorder | undefined> {
    if (this.subject.dialect !== SOPHOLETH) return undefined;
    return this.subject.peer(name, enclave, { isTransient: true, isHidden });
  }

  /** Waits until all sockets are closed, so that the ids can be reused. */
  async close(): Promise<void> {
    for (const { socket } of this.#children) socket.terminate();
    await Promise.all(this.#children.map(({ socket }) => socket.ended));
  }
}

export type ChildRun = (nursery: Nursery) => Promise<CheckVerdict | undefined>;

/** Makes a check that applies only to nodes that accept children. */
export function childCheck(run: ChildRun): CheckFunction<Subject> {
  return async (subject) => {
    const refusal = await refusalOfChildren(subject);
    if (refusal !== undefined) return lacking(subject.strict, `does not accept children: ${refusal}`);
    const nursery = new Nursery(subject);
    try {
      return await run(nursery);
    } finally {
      await nursery.close();
    }
  };
}

export const WRITES_OVER_HTTP = "Sopholeth's children write to each member over HTTP";

/** Makes a check of how a parent passes on the writes in a child's frames. */
export function relayCheck(run: ChildRun): CheckFunction<Subject> {
  return async (subject) => (subject.dialect === SOPHOLETH ? skipped(WRITES_OVER_HTTP) : childCheck(run)(subject));
}

/** Returns the reason why the node doesn't accept children, or undefined if it does. */
const refusalOfChildren = remembered(async (subject: Subject): Promise<string | undefined> => {
  const nursery = new Nursery(subject);
  try {
    // This child doesn't join. A node that refuses only children that have joined must fail the checks.
    await (await nursery.dial('first-child')).attach(subject.timing.answerMs);
    return undefined;
  } catch (error) {
    return errorText(error);
  } finally {
    await nursery.close();
  }
});

/**
 * How long a node may take to close a socket after bad input. Shorter than the node's hello and idle timeouts, so that
 * a timeout can't pass the check.
 */
const PROMPT_MS = 4000;

export function promptMs({ timing }: Subject): number {
  return Math.min(PROMPT_MS, timing.answerMs);
}

/**
 * Runs `probe` while a well-behaved child is attached, then checks that the child was unaffected. Skips that check if
 * `probe` returns a verdict.
 */
export async function besideHonest(
  nursery: Nursery,
  probe: (found: Deviations, honest: ChildRecorder) => Promise<CheckVerdict | undefined>,
): Promise<CheckVerdict> {
  const { subject } = nursery;
  const honest = await nursery.attach('honest');
  const found = new Deviations();
  try {
    const verdict = await probe(found, honest);
    if (verdict !== undefined) return verdict;
    expect(await subject.isAlive(), 'the node stopped responding');
    await expectUnmoved(subject, honest);
    return found.verdict(subject.strict);
  } catch (error) {
    if (subject.strict || (await subject.isAlive())) throw error;
    return noted(`known defect: the process exits after a garbage frame (${errorText(error)})`);
  }
}

/** Asserts that the child is still attached and can send and receive writes. */
async function expectUnmoved(subject: Subject, child: ChildRecorder): Promise<void> {
  const { answerMs } = subject.timing;
  expect(child.socket.isOpen, 'the honest child lost its socket');
  expectEqual(child.socket.frames.since(0, ({ type }) => type === 'goodbye').length, 0, 'goodbyes to the honest child');
  await child.socket.pinged(answerMs);
  await child.untilAcked(child.put(subject.key(`honest-${Date.now()}`), 'x'), answerMs);
  const key = subject.key(`to-honest-${Date.now()}`);
  await deliverFromPeer(subject, key);
  await child.untilPut(key, answerMs);
}

/** Waits until the peer has answered a probe in time. Upstream nodes show no peer states, so they aren't waited for. */
export async function untilReached(subject: Subject, { id, acceptedPongs }: Recorder): Promise<void> {
  const isReached = async (): Promise<boolean> => {
    const hasAnswered = acceptedPongs.since(0, ({ to }) => to === subject.nodeId).length > 0;
    const { peers } = await subject.json('/v1/topology?verbose');
    const peer = (Array.isArray(peers) ? peers : []).filter(isObject).find((listed) => listed['id'] === id);
    const details = peer?.['x'];
    if (!isObject(details)) return peer !== undefined;
    // The node also accepts the PONG of a probe that has timed out.
    return hasAnswered && details['state'] === 'alive' && details['strikes'] === 0;
  };
  await eventually(isReached, `${id} to answer a probe in time`, subject.timing.silenceMs, 50);
}

/** Sends the node a write from one of its members. Returns the message id. */
export async function deliverFromPeer(subject: Subject, key: string): Promise<string> {
  const home = await subject.peer('home');
  const message = home.message('PUT', { key, data: 'eA==', ttl: 600 });
  await home.deliver(subject.url, message);
  return message.message_id;
}

/**
 * Checks the signatures of frames from a node with a secret. A signature may cover the raw bytes or the re-serialised
 * payload. Matching neither fails the check, and matching only one is reported as a deviation.
 */
export function noteSignatures(found: Deviations, frames: readonly WireFrame[]): void {
  for (const { type, signature } of frames) {
    expect(signature?.sent === true || signature?.printed === true, `a ${type} frame has no valid signature`);
    found.unless(signature?.sent === true, `${type}: the signature does not match the raw bytes`);
    found.unless(signature?.printed === true, `${type}: the signature does not match the re-serialised payload`);
  }
}

/** Records a deviation unless the socket closes promptly, with close code `code` if one is given. */
export async function noteEnd(
  found: Deviations,
  subject: Subject,
  { socket }: ChildRecorder,
  what: string,
  code?: number,
): Promise<void> {
  try {
    const closing = await socket.untilEnded(what, promptMs(subject));
    found.unless(code === undefined || closing.code === code, `${what}: closed with ${closing.code}`);
  } catch (error) {
    found.unless(false, errorText(error));
  }
}
