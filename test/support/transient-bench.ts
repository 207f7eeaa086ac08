import { formatHostPort, type HostPort, parseHostPort, type Seed } from '../../src/basics/address.js';
import type { Entry } from '../../src/basics/entry.js';
import type { Formation } from '../../src/gossip/formation/formation.js';
import { NO_IDENTITY } from '../../src/gossip/peers/identity.js';
import type { Self } from '../../src/gossip/peers/self.js';
import { Stalls } from '../../src/gossip/peers/stalls.js';
import { TooOldNodes } from '../../src/gossip/peers/too-old-nodes.js';
import { OwnState } from '../../src/gossip/state/own-state.js';
import { ClusterClock } from '../../src/ports/cluster-clock.js';
import type { UplinkWrite } from '../../src/ports/uplink.js';
import { Purges } from '../../src/replication/purge/purges.js';
import { MissedWrites } from '../../src/replication/receiving/missed-writes.js';
import {
  type Candidate,
  type Frame,
  type HelloFrame,
  NO_MAJORITY,
  type OutcomeFrame,
  type WelcomeFrame,
} from '../../src/tree/frame.js';
import { CLOSE, type DialOutcome, type LinkCodec, type SeedList } from '../../src/tree/ports.js';
import type { ClusterForChild } from '../../src/tree/transient/cluster-for-child.js';
import { Transient, type TransientChange, type TransientOptions } from '../../src/tree/transient/transient.js';
import type { NodeInfo, PutMessage } from '../../src/wire/message.js';
import { PROTOCOL } from '../../src/wire/protocol.js';
import { decodeReplicaRequest, encodeReplicaAnswer } from '../../src/wire/replica-codec.js';
import type { ExpiredKey, ReplicaOp, ReplicaRequest } from '../../src/wire/requests.js';
import { entry } from './entries.js';
import { decodeFrame, encodeFrame, fakeFrameCodec } from './fake-frame-codec.js';
import { type Dial, FakeDialer, FakeLink } from './fake-link.js';
import { ReadableMetrics, RecordingLog, SeededRng } from './ports.js';
import { Replica } from './replica.js';
import { ScriptedTransport } from './scripted-transport.js';
import { settle, timeOf, VIRTUAL_START_MS, VirtualClock } from './virtual-clock.js';

export const CHILD: Self = {
  identity: NO_IDENTITY,
  id: 'child',
  address: { host: 'child.test', port: 8080 },
  gossipPort: 9090,
  enclave: 'default',
  incarnation: 1000,
  instance: 'aaaa',
  protocol: PROTOCOL,
  conflicts: new Map(),
};

const OPTIONS: TransientOptions = {
  writeTimeoutMs: 5000,
  replication: 3,
  repairBandwidth: 0,
  answerTimeoutMs: 1000,
};

export function addressOf(id: string): HostPort {
  return { host: `${id}.test`, port: 8080 };
}

export function candidate(id: string, parts: Partial<Candidate> = {}): Candidate {
  return { id, address: `${id}.test`, httpPort: 8080, enclave: 'default', ...parts };
}

/** A fake substrate at `id.test:8080`, controlled by the test. */
export class FakeSubstrate {
  readonly id: string;
  /** The outcome of dialling this substrate. */
  reach: 'open' | 'refused' | 'rejected' | 'silent' = 'open';
  /** How it responds to a hello. */
  onHello: 'welcome' | 'goodbye' | 'silent' | 'close' | 'refuse' | 'malformed' | 'unsigned' = 'welcome';
  isOurs = true;
  /** Applies only if `isOurs` is false. */
  isSopholeth = false;
  /** The version in the welcome. */
  protocol: number = PROTOCOL;
  enclave = 'default';
  codec: LinkCodec = 'json';
  /** The replica count in the view that follows the welcome. If undefined, no view is sent. */
  replicas: number | undefined = 1;
  /** The other nodes listed in welcomes and views. */
  members: readonly Candidate[] = [];
  /** The alternative parents listed in a goodbye. */
  alternatives: readonly Candidate[] = [];
  reason = 'at capacity';
  /** If set, this substrate has no majority, and can't reach these nodes. */
  cutOffFrom: readonly Candidate[] | undefined;
  /** The id reported in the welcome. */
  parentId: string;
  instance: string;
  /** Whether this substrate reports a quorum for every write immediately. */
  confirms = false;
  /** This substrate reports a cluster time that is ahead by this much. */
  aheadMs = 0;
  /** The data used to answer repair requests. If undefined, requests get no answer. */
  replica: Replica | undefined;
  readonly links: FakeLink[] = [];
  readonly #clock: VirtualClock;

  constructor(id: string, clock: VirtualClock) {
    this.id = id;
    this.parentId = id;
    this.instance = `${id}-process`;
    this.#clock = clock;
  }

  /** The most recent link. Throws if this substrate was never dialled. */
  get link(): FakeLink {
    const link = this.links.at(-1);
    if (link === undefined) throw new Error(`${this.id} was not dialled`);
    return link;
  }

  get openLinks(): readonly FakeLink[] {
    return this.links.filter((link) => link.isOpen);
  }

  /** The replica requests received, oldest first. */
  get questions(): ReplicaRequest[] {
    return this.got('ask').map(({ body }) => decodeQuestion(body));
  }

  /** Returns the frames of one type received on all links, in order. */
  got<Type extends Frame['type']>(type: Type): Extract<Frame, { type: Type }>[] {
    const frames = this.links.flatMap(({ sent }) => sent.map(decodeFrame));
    return frames.filter((frame): frame is Extract<Frame, { type: Type }> => frame.type === type);
  }

  async dial({ signal, timeoutMs }: Dial): Promise<DialOutcome> {
    if (this.reach === 'refused' || this.reach === 'rejected') return { kind: this.reach };
    if (this.reach === 'silent') {
      await this.#clock.sleep(timeoutMs, signal);
      return { kind: signal.aborted ? 'aborted' : 'timeout' };
    }
    const link = new FakeLink(`${this.id}.test`, this.codec);
    link.onSent = (data) => queueMicrotask(() => this.#heard(link, decodeFrame(data) as Frame));
    this.links.push(link);
    return { kind: 'open', link };
  }

  /** Sends a frame to the child, by default on the most recent link. */
  say(frame: Frame, link: FakeLink = this.link): void {
    link.deliver(encodeFrame(frame));
  }

  goodbye(reason = 'shutdown'): void {
    this.say({ type: 'goodbye', reason, alternatives: this.alternatives });
  }

  view(replicas: number, members: readonly Candidate[] = this.members, link: FakeLink = this.link): void {
    const { cutOffFrom } = this;
    this.say({ type: 'view', replicas, members: [this.#own(), ...members], ...(cutOffFrom && { cutOffFrom }) }, link);
  }

  tell(messageId: string, outcome: OutcomeFrame['outcome'], link: FakeLink = this.link): void {
    this.say({ type: 'outcome', outcome, messageIds: [messageId] }, link);
  }

  ack(messageId: string, from = this.id, link: FakeLink = this.link): void {
    const message = { type: 'ACK', from, timestampS: 1, messageId, to: 'child', key: 'k' } as const;
    this.say({ type: 'ack', message }, link);
  }

  put(message: PutMessage, link: FakeLink = this.link): void {
    this.say({ type: 'put', message }, link);
  }

  #heard(link: FakeLink, frame: Frame): void {
    if (frame.type === 'hello') this.#greeted(link, frame);
    if (frame.type === 'put' && this.confirms) this.tell(frame.message.messageId, 'quorum', link);
    if (frame.type === 'ask' && this.replica !== undefined) this.#asked(link, frame, this.replica);
  }

  #greeted(link: FakeLink, { extension }: HelloFrame): void {
    if (this.cutOffFrom !== undefined && extension?.majority) {
      return this.say({ type: 'goodbye', reason: NO_MAJORITY, alternatives: this.cutOffFrom }, link);
    }
    if (this.onHello === 'close') link.end();
    if (this.onHello === 'refuse') link.end(CLOSE.policy);
    if (this.onHello === 'malformed') link.deliver('?');
    if (this.onHello === 'unsigned') link.deliver('!');
    if (this.onHello === 'goodbye') {
      this.say({ type: 'goodbye', reason: this.reason, alternatives: this.alternatives }, link);
    }
    if (this.onHello !== 'welcome') return;
    this.say(this.welcome(), link);
    if (this.isOurs && this.replicas !== undefined) this.view(this.replicas, this.members, link);
  }

  /** Builds the welcome frame. A REPRAM node doesn't list itself in it. */
  welcome(): WelcomeFrame {
    const listed = this.isOurs || this.isSopholeth ? [this.#own(), ...this.members] : this.members;
    const extension = { incarnation: 1, instance: this.instance, sentMs: this.#clock.nowMs(), protocol: this.protocol };
    const hasMajority = this.cutOffFrom === undefined;
    return {
      type: 'welcome',
      parentId: this.parentId,
      topology: listed.map((node) => ({ ...infoOf(node), ...(this.isSopholeth && { inbound: node.id !== 'laptop' }) })),
      depth: 1,
      ...(this.isOurs && { extension: { ...extension, ...(hasMajority && { majority: true }) } }),
    };
  }

  #own(): Candidate {
    return candidate(this.parentId, { address: `${this.id}.test`, enclave: this.enclave });
  }

  #asked(link: FakeLink, ask: Extract<Frame, { type: 'ask' }>, replica: Replica): void {
    const question = decodeQuestion(ask.body);
    const answer = {
      ...replica.answer(question),
      from: this.id,
      instance: this.instance,
      sentMs: this.#clock.nowMs(),
      clusterMs: this.#clock.nowMs() + this.aheadMs,
    };
    this.say({ type: 'answer', id: ask.id, status: 'ok', body: encodeReplicaAnswer<ReplicaOp>(answer) }, link);
  }
}

function decodeQuestion(body: Uint8Array): ReplicaRequest {
  const result = decodeReplicaRequest(body, timeOf(VIRTUAL_START_MS));
  if (!result.ok) throw new Error(result.error);
  return result.request;
}

function infoOf({ id, address, httpPort, enclave }: Candidate): NodeInfo {
  return { id, address, port: 0, httpPort, enclave };
}

/** A write by the child. `outcome` is set when the write resolves. */
export interface ChildWrite {
  readonly messageId: string;
  readonly outcome: UplinkWrite | undefined;
}

/** One real transient among substrates that the test plays. */
export class TransientBench {
  readonly clock: VirtualClock = new VirtualClock();
  readonly metrics: ReadableMetrics = new ReadableMetrics();
  readonly log: RecordingLog = new RecordingLog();
  readonly dialer: FakeDialer = new FakeDialer(this.clock);
  readonly transport: ScriptedTransport = new ScriptedTransport(this.clock);
  /** The child's data. */
  readonly replica: Replica = new Replica(this.clock);
  readonly received: PutMessage[] = [];
  readonly mergedExpired: ExpiredKey[] = [];
  readonly changes: TransientChange[] = [];
  readonly transient: Transient;
  readonly ownState: OwnState = new OwnState(this.log);
  readonly tooOld: TooOldNodes = new TooOldNodes(this);
  seeds: (string | Seed)[];
  /** The times at which the child refreshed its seeds. */
  readonly looks: number[] = [];
  /** Whether welcomes pass the message age check. */
  isTimely = true;
  readonly #substrates = new Map<string, FakeSubstrate>();
  #writes = 0;

  constructor(
    seeds: readonly (string | Seed)[] = ['a'],
    options: Partial<TransientOptions> & { readonly seed?: number } = {},
  ) {
    const { clock, metrics, log, dialer } = this;
    const { seed = 7, ...rest } = options;
    this.seeds = [...seeds];
    dialer.onDial = (dial) => {
      const substrate = this.#substrates.get(formatHostPort(dial.address));
      return substrate?.dial(dial) ?? { kind: 'refused' };
    };
    const ports = {
      ...{ clock: new ClusterClock(clock), metrics, log, dialer, rng: new SeededRng(seed), store: this.replica.store },
      transport: this.transport,
      codecs: { json: fakeFrameCodec, cbor: fakeFrameCodec },
      age: { admitsFrom: () => this.isTimely, admitsData: () => true, met: () => undefined },
    };
    const state = this.ownState;
    state.apply({ kind: 'formation', event: 'undialable' });
    const formation: Pick<Formation, 'remembered' | 'attached'> = {
      remembered: [],
      attached: () => state.apply({ kind: 'formation', event: 'attached' }),
    };
    const missedWrites = new MissedWrites(ports, state);
    const purges = new Purges(ports, { state, voterTable: { list: undefined } });
    const cluster: ClusterForChild = {
      state,
      members: { tooOld: this.tooOld },
      ttl: { parentSeconds: undefined },
      rootLists: { keeper: undefined, lineFor: () => undefined, changes: { subscribe: () => undefined } },
      repair: { stalls: new Stalls(ports), missedWrites } as ClusterForChild['repair'],
      formation: formation as Formation,
      inbox: {
        receive: (message) => {
          if (message.type === 'PUT') this.received.push(message);
          return { kind: 'ok' };
        },
      },
      applier: {
        missedWrites,
        purges,
        copySeconds: Number.POSITIVE_INFINITY,
        merge: this.replica.merge,
        mergeExpired: (expired) => void this.mergedExpired.push(expired),
      },
    };
    const seedList: SeedList = {
      current: () =>
        this.seeds.map((seed) => (typeof seed === 'string' ? (parseHostPort(seed) ?? addressOf(seed)) : seed)),
      refresh: () => void this.looks.push(this.clock.monotonicMs()),
    };
    this.transient = new Transient(ports, CHILD, { ...OPTIONS, ...rest }, cluster, seedList);
    this.transient.subscribe((change) => void this.changes.push(change));
  }

  /** Returns the substrate with this id, creating it on first use, and applies `parts` to it. */
  at(id: string, parts: Partial<FakeSubstrate> = {}): FakeSubstrate {
    const name = formatHostPort(addressOf(id));
    const substrate = this.#substrates.get(name) ?? new FakeSubstrate(id, this.clock);
    this.#substrates.set(name, substrate);
    return Object.assign(substrate, parts);
  }

  get state(): string {
    return this.transient.status.state;
  }

  get isCutOff(): boolean {
    return this.ownState.now.majority === 'lost';
  }

  get parentId(): string | undefined {
    return this.transient.status.parent?.id;
  }

  /** The links to any substrate that the child hasn't closed. */
  get openLinks(): readonly FakeLink[] {
    return [...this.#substrates.values()].flatMap((substrate) => substrate.openLinks);
  }

  async start(): Promise<this> {
    this.transient.start();
    await settle();
    return this;
  }

  write(key = 'k', parts: { readonly bytes?: number; readonly ttlSeconds?: number } = {}): ChildWrite {
    const messageId = `w${++this.#writes}`;
    const held: Entry = entry(this.clock.nowMs(), {
      key,
      bytes: new Uint8Array(parts.bytes ?? 5),
      ttlSeconds: parts.ttlSeconds ?? 600,
    });
    const message: PutMessage = {
      type: 'PUT',
      from: CHILD.id,
      timestampS: 1,
      messageId,
      key,
      data: held.bytes,
      ttlSeconds: held.ttlSeconds,
    };
    const written: { messageId: string; outcome: UplinkWrite | undefined } = { messageId, outcome: undefined };
    this.transient.write(message, held, (outcome) => {
      written.outcome = outcome;
    });
    return written;
  }
}
