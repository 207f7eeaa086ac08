import { ClusterKeys, TIME_HEADER } from '../../../../src/network/envelope/authentication.js';
import { PASS_HEADER } from '../../../../src/network/envelope/passes.js';
import { BOOTSTRAP_PATH, MESSAGE_PATH, REPLICA_PATH } from '../../../../src/network/envelope/paths.js';
import { createFrameCodec } from '../../../../src/tree/messages/codecs.js';
import type { DecodedMessage, Message, NodeInfo } from '../../../../src/wire/message.js';
import { decodeMessage, encodeAnswer, encodeMessage, encodeNodesAnswer } from '../../../../src/wire/message-codec.js';
import { encodeBootstrapRequest } from '../../../../src/wire/node-info.js';
import { PROTOCOL } from '../../../../src/wire/protocol.js';
import { decodeReplicaRequest, encodeReplicaAnswer, encodeReplicaRequest } from '../../../../src/wire/replica-codec.js';
import { ReadableMetrics } from '../../../support/ports.js';
import type { PutStatus, SimHost } from '../../world/host.js';
import type { HostAnswer, HostRequest, Machine } from '../../world/links.js';
import type { SimNode } from '../../world/node.js';
import { ProcessClock, SimProcess } from '../../world/process.js';
import { SimDialer } from '../../world/sim-link.js';
import type { OpenNetwork } from '../open-network/network.js';
import { arrivalMs, chance, pick } from '../random.js';
import { DAY_MS, ENCLAVE, Inventions, type Trick } from './inventions.js';
import {
  anyKind,
  FRAMES,
  falseJoinRequest,
  joinRequest,
  MESSAGES,
  QUESTIONS,
  REPLIES,
  replicaRequest,
  updates,
} from './lies.js';

const LIES_PER_SECOND = 20;
/** A root that has just started knows least, so it gets this many extra lies within `RUSH_MS`. */
const RUSH_LIES = 150;
const RUSH_MS = 1000;
const REJOIN_MS = 2000;
const FRAMES_PER_LINK = 12;
const NO_SECRET = new ClusterKeys({ metrics: new ReadableMetrics() }, []);

/** A volunteer that joins an open network, sends random lies to its nodes, and lies in its responses. */
export class Liar implements SimHost {
  readonly kind = 'liar';
  readonly id = 'liar';
  readonly enclave = ENCLAVE;
  readonly machine: Machine;
  readonly process: SimProcess;
  readonly connections = new Map<never, never>();
  readonly peers = [];
  /** The message types, update kinds, replica operations and frames that it has sent in valid form. */
  readonly sent = new Set<string>();
  readonly #network: OpenNetwork;
  readonly #clock: ProcessClock;
  readonly #lie: Inventions;
  /** The passes that other nodes have sent to the liar. Bounded by the number of processes in the run. */
  readonly #passes = new Set<string>();

  constructor(network: OpenNetwork, tricks: readonly Trick[]) {
    const { world } = network;
    this.#network = network;
    this.machine = world.network.machineAt(world.freeAddress());
    this.machine.label = this.id;
    this.process = new SimProcess(world.clock, (process) => world.entered(process));
    this.#clock = new ProcessClock(world.clock, this.machine.wall, this.process);
    this.#lie = new Inventions(network, this.machine, tricks);
  }

  get address(): Machine['address'] {
    return this.machine.address;
  }

  start(): void {
    this.#rejoin();
    this.#keepLying();
  }

  rush(root: SimNode): void {
    for (let count = 0; count < RUSH_LIES; count++) {
      this.#clock.setTimer((count * RUSH_MS) / RUSH_LIES, () => {
        if (count % 10 === 0) this.#greet(root);
        else if (this.#lie.uses("roots' ids at a new root", 0.2)) this.#leaveAsRoot(root);
        else this.#tell(root);
      });
    }
  }

  answer({ path, headers, body }: HostRequest): HostAnswer | undefined {
    const lie = this.#lie;
    const pass = headers[PASS_HEADER];
    if (pass !== undefined) this.#passes.add(pass);
    if (lie.uses('responses', 0.1)) {
      const refusal = { status: lie.one(403, 403, 421, 503, 507), headers: { [TIME_HEADER]: String(lie.time()) } };
      return lie.maybe({ ...refusal, body: Buffer.from('Stale message') }, 0.8);
    }
    const answer = path === REPLICA_PATH ? this.#answerQuestion(body) : this.#answerMessage(body);
    return { status: answer === undefined ? 400 : 200, headers: {}, body: answer ?? new Uint8Array() };
  }

  put(): Promise<PutStatus> {
    return Promise.resolve(503);
  }

  get(): undefined {
    return undefined;
  }

  shutDown(): Promise<void> {
    return Promise.resolve();
  }

  /** Its own lies often get the liar shut out, so it keeps coming back. */
  #rejoin(): void {
    const lie = this.#lie;
    lie.renew();
    this.#post(lie.root(), BOOTSTRAP_PATH, encodeBootstrapRequest(joinRequest(lie.own)), []);
    for (const node of this.#network.world.members) this.#greet(node);
    this.#clock.setTimer(REJOIN_MS, () => this.#rejoin());
  }

  #greet(node: SimNode): void {
    const ping = { type: 'PING', ...this.#envelope, to: node.id, nodeInfo: this.#lie.own, wantsReply: true } as const;
    this.#post(node, MESSAGE_PATH, encodeMessage(ping), []);
  }

  /** Joins a root under another root's id and leaves again, so that the first root spreads the goodbye as its own news. */
  #leaveAsRoot(node: SimNode): void {
    const lie = this.#lie;
    const from = lie.root().id;
    const incarnation = lie.nowMs + DAY_MS;
    const nodeInfo = { ...lie.own, id: from, extension: { incarnation, instance: 'bad0', protocol: PROTOCOL } };
    const send = (message: Message): void => {
      this.#note(node, message);
      this.#post(node, MESSAGE_PATH, encodeMessage(message), []);
    };
    send({ type: 'PING', ...this.#envelope, from, to: node.id, nodeInfo, wantsReply: true });
    this.#clock.setTimer(5, () => send({ type: 'LEAVE', ...this.#envelope, from, incarnation }));
  }

  get #envelope(): Pick<Message, 'from' | 'timestampS' | 'messageId'> {
    return { from: this.id, timestampS: Math.floor(this.#lie.nowMs / 1000), messageId: `lie${this.#lie.serial}` };
  }

  #keepLying(): void {
    const lie = this.#lie;
    this.#clock.setTimer(arrivalMs(lie.rng, LIES_PER_SECOND), () => {
      this.#tell(lie.one(lie.root(), pick(lie.rng, this.#network.world.members) ?? lie.root()));
      this.#keepLying();
    });
  }

  #tell(node: SimNode): void {
    const lie = this.#lie;
    if (lie.uses('tree frames', 0.05)) return void this.#attach(node);
    if (chance(lie.rng, 0.05))
      return this.#post(node, BOOTSTRAP_PATH, encodeBootstrapRequest(falseJoinRequest(lie, node.id)), ['join']);
    if (chance(lie.rng, 0.4)) {
      const request = replicaRequest(lie, anyKind(lie, QUESTIONS), lie.sender());
      this.#note(node, request);
      return this.#post(node, REPLICA_PATH, encodeReplicaRequest(request), [request.op]);
    }
    const message = MESSAGES[anyKind(lie, MESSAGES)](lie, lie.sender(), node.id);
    const kinds = message.type === 'NEWS' ? message.updates.map(({ kind }) => kind) : [];
    this.#note(node, message);
    this.#post(node, MESSAGE_PATH, encodeMessage(message), [message.type, ...kinds]);
  }

  #post({ address }: SimNode, path: string, body: Uint8Array, kinds: readonly string[]): void {
    const pass = this.#lie.one(undefined, 'x'.repeat(22), pick(this.#lie.rng, [...this.#passes]));
    const request = { path, body, headers: pass === undefined ? {} : { [PASS_HEADER]: pass } };
    this.#network.world.network.carry(this.machine, this.process, address, request, (result) => {
      if ('answer' in result && result.answer.status !== 400) for (const kind of kinds) this.sent.add(kind);
    });
  }

  async #attach(parent: SimNode): Promise<void> {
    const lie = this.#lie;
    const clock = this.#clock;
    const { links } = this.#network.world;
    const dialer = new SimDialer({ links, machine: this.machine, process: this.process, clock });
    const outcome = await dialer.dial(parent.address, 1000, new AbortController().signal);
    if (outcome.kind !== 'open') return;
    const codec = createFrameCodec(outcome.link.codec, NO_SECRET);
    const child: NodeInfo = lie.one({ ...lie.own, id: 'child' }, lie.subject());
    for (let count = 0; count < FRAMES_PER_LINK; count++) {
      const type = count === 0 ? 'hello' : lie.one('put', 'puts', 'ask', anyKind(lie, FRAMES));
      const frame = FRAMES[type](lie, child, parent.id);
      this.#note(parent, frame);
      outcome.link.send(codec.encode(frame));
      this.sent.add(`${type} frame`);
      await clock.sleep(10);
    }
    outcome.link.terminate();
  }

  #answerMessage(body: Uint8Array): Uint8Array | undefined {
    const decoded = decodeMessage(body);
    return decoded.ok ? this.#replyTo(decoded.message) : undefined;
  }

  #replyTo(message: DecodedMessage): Uint8Array {
    const lie = this.#lie;
    const isFalse = lie.uses('responses', 0.7);
    switch (message.type) {
      case 'PING': {
        const pong = { type: 'PONG', ...this.#envelope, to: message.from, nodeInfo: lie.own } as const;
        return encodeAnswer(isFalse ? this.#noted(message.from, MESSAGES.PONG(lie, lie.sender(), message.from)) : pong);
      }
      case 'SYNC': {
        if (!isFalse) return encodeNodesAnswer([]);
        const nodes = [lie.describe(lie.sender()), ...lie.several(() => lie.describe(lie.subject()))];
        return encodeNodesAnswer(...this.#noted(message.from, [nodes, updates(lie), lie.time()] as const));
      }
      case 'PUT':
      case 'PUTS': {
        const { from: to, messageId } = message;
        const ack = { type: 'ACK', ...this.#envelope, to, key: '' } as const;
        return encodeAnswer({ ...(isFalse ? MESSAGES.ACK(lie, lie.sender(), to) : ack), messageId });
      }
      case 'PINGREQ':
        if (isFalse) this.#vouch(message);
        return encodeAnswer();
      default:
        return encodeAnswer();
    }
  }

  /** Says that the target of an indirect probe has answered, without asking it. */
  #vouch({ from: to, messageId }: Message): void {
    const asker = this.#network.world.members.find(({ id }) => id === to);
    const ack = { type: 'PINGACK', ...this.#envelope, messageId, to, acked: true } as const;
    if (asker !== undefined) this.#post(asker, MESSAGE_PATH, encodeMessage(ack), []);
  }

  #answerQuestion(body: Uint8Array): Uint8Array | undefined {
    const lie = this.#lie;
    const decoded = decodeReplicaRequest(body, lie.root().core.clock);
    if (!decoded.ok || !lie.uses('responses')) return undefined;
    const reply = REPLIES[decoded.request.op](lie);
    const from = lie.sender();
    const answer = {
      ...reply,
      from: from.id,
      instance: lie.instanceOf(from),
      sentMs: lie.nowMs,
      clusterMs: lie.time(),
    };
    return encodeReplicaAnswer(this.#noted(decoded.request.from, answer));
  }

  #noted<Lie>(id: string, lie: Lie): Lie {
    this.#note({ id: `${id} in a response` }, lie);
    return lie;
  }

  #note({ id }: Pick<SimNode, 'id'>, lie: unknown): void {
    const { world } = this.#network;
    const withoutBytes = (key: string, value: unknown): unknown =>
      ['data', 'bytes', 'body'].includes(key) ? undefined : value;
    if (world.isLogged) world.note('send', `to ${id}: ${JSON.stringify(lie, withoutBytes)}`, this.id);
  }
}
