import type { Cluster } from '../../src/cluster/cluster.js';
import type { Member } from '../../src/gossip/peers/member.js';
import { TooOldNodes } from '../../src/gossip/peers/too-old-nodes.js';
import type { Budgets } from '../../src/ports/budgets.js';
import { ClusterClock, mostOnItsWayMs } from '../../src/ports/cluster-clock.js';
import type { WriteEnd } from '../../src/ports/uplink.js';
import type { ReadOutcome } from '../../src/replication/read-outcome.js';
import type { ProxyOutcome } from '../../src/replication/writes/proxy-writer.js';
import type { HelloFrame } from '../../src/tree/frame.js';
import type { LinkCodec } from '../../src/tree/ports.js';
import { Substrate, type SubstrateEvent } from '../../src/tree/substrate/substrate.js';
import type { LossWarning } from '../../src/wire/loss-warnings.js';
import type { NodeInfo, PutMessage } from '../../src/wire/message.js';
import { PROTOCOL } from '../../src/wire/protocol.js';
import { NO_PURGES } from '../../src/wire/purge-stamp.js';
import type { ReplicaAnswer, ReplicaRequest } from '../../src/wire/requests.js';
import type { VoterList } from '../../src/wire/voter-list.js';
import { SELF } from './cluster-bench.js';
import { FakeCodec, FakeLink } from './fake-link-substrate.js';
import { ReadableMetrics, RecordingLog, SeededRng } from './ports.js';
import { StallingClock } from './stalling-clock.js';

interface Proxied {
  readonly put: PutMessage;
  readonly enclave: string;
  /** Ends the write, with these nodes as its holders. */
  end(outcome: WriteEnd, holders?: string, lossWarning?: LossWarning): void;
}

/** The methods of one gossip component that the substrate calls. */
type Calls<Part extends keyof Cluster, Names extends keyof Cluster[Part]> = Pick<Cluster[Part], Names>;

function voterTableOf(
  cluster: Pick<FakeCluster, 'list'>,
): Calls<'voterTable', 'list' | 'decidesFor' | 'nodeOf' | 'isWrittenOff'> {
  return {
    get list() {
      return cluster.list;
    },
    decidesFor: (enclave) => enclave === SELF.enclave && cluster.list !== undefined,
    nodeOf: () => undefined,
    isWrittenOff: () => false,
  };
}

/** A fake of the cluster around the substrate, controlled by the test. */
export class FakeCluster {
  /** All members count as verified and alive. */
  members: NodeInfo[] = [];
  dead: NodeInfo[] = [];
  /** The voter list of the substrate's enclave. */
  list: VoterList | undefined;
  /** The ids of rejected nodes from other clusters. */
  readonly foreigners: string[] = [];
  /** The number of free child slots that each member has announced. */
  readonly rooms = new Map<string, number>();
  readonly proxied: Proxied[] = [];
  lossWarning: LossWarning | undefined;
  proxyOutcome: ProxyOutcome = 'held';
  answerOf: (request: ReplicaRequest) => ReplicaAnswer | undefined = () => undefined;
  readOf: (key: string) => Promise<ReadOutcome> = () => Promise.resolve({ kind: 'absent' });

  /** Implements only the parts that the substrate calls. */
  readonly cluster: Cluster = {
    members: {
      get: (id) => this.#live().find((member) => member.id === id),
      live: () => this.#live(),
      dead: () => this.#live(this.dead).map((member) => ({ ...member, state: 'dead' })),
      replicaCount: (enclave = SELF.enclave) =>
        Number(enclave === SELF.enclave) + this.members.filter((member) => member.enclave === enclave).length,
      roots: { isOpen: false },
      rootAddressOf: () => undefined,
      otherClusters: { keptOut: ({ id }) => void this.foreigners.push(id) },
    } satisfies Calls<
      'members',
      'get' | 'live' | 'dead' | 'replicaCount' | 'roots' | 'rootAddressOf' | 'otherClusters'
    >,
    volunteers: {
      ofAttached: (request) => request,
      hasRoomFor: () => true,
      takesPut: () => true,
      mayForward: () => true,
    } satisfies Calls<'volunteers', 'ofAttached' | 'hasRoomFor' | 'takesPut' | 'mayForward'>,
    voterTable: voterTableOf(this),
    silent: { majorityIn: () => 'held' } satisfies Calls<'silent', 'majorityIn'>,
    quorums: { replicas: 1 } satisfies Calls<'quorums', 'replicas'>,
    formation: { doubt: undefined } satisfies Calls<'formation', 'doubt'>,
    rootLists: { changes: { subscribe: () => undefined } },
    rooms: {
      of: (id) => (this.members.some((member) => member.id === id) ? this.rooms.get(id) : undefined),
    } satisfies Calls<'rooms', 'of'>,
    applier: { purges: { stamp: NO_PURGES, unconfirmed: { exposeAll: () => undefined } } },
    proxyWriter: {
      write: (put, source) => {
        const end: Proxied['end'] = (outcome, holders = 'self', lossWarning = undefined) =>
          source.ended(put, outcome, lossWarning, { holders: holders.split(' ') });
        this.proxied.push({ put, enclave: source.enclave, end });
        if (this.proxyOutcome === 'held') source.held(put);
        return this.proxyOutcome;
      },
      isOutdated: () => false,
    } satisfies Calls<'proxyWriter', 'write' | 'isOutdated'>,
    receiver: { lossWarningFor: () => this.lossWarning } satisfies Calls<'receiver', 'lossWarningFor'>,
    replica: {
      receiveOfAttached: (request) => {
        const answer = this.answerOf(request);
        return answer === undefined ? { kind: 'foreign' } : { kind: 'ok', answer };
      },
    } satisfies Calls<'replica', 'receiveOfAttached'>,
    ttl: { maxSeconds: 600 } satisfies Calls<'ttl', 'maxSeconds'>,
    calls: { read: (key) => this.readOf(key), storesLock: () => false } satisfies Calls<'calls', 'read' | 'storesLock'>,
  } as unknown as Cluster;

  #live(infos = this.members): Member[] {
    return infos.map(({ id, address: host, port: gossipPort, httpPort: port, enclave, extension }) => {
      const member = { id, address: { host, port }, gossipPort, enclave, extension, state: 'alive', verified: true };
      return member as Member;
    });
  }
}

interface BenchOptions {
  readonly maxChildren?: number;
  readonly seed?: number;
  readonly budgets?: Budgets;
  readonly cluster?: string;
}

/** A real substrate among children and members that the test plays. */
export class SubstrateBench {
  readonly clock = new StallingClock();
  readonly metrics = new ReadableMetrics();
  readonly log = new RecordingLog();
  readonly codec = new FakeCodec();
  readonly cluster = new FakeCluster();
  readonly tooOld = new TooOldNodes(this);
  readonly events: SubstrateEvent[] = [];
  readonly substrate: Substrate;
  readonly own: ClusterClock;
  /** Whether hellos pass the message age check. */
  isRecent = true;
  /** Every socket opened so far. */
  readonly links: FakeLink[] = [];

  constructor(options: BenchOptions = {}) {
    const { clock, metrics, log, codec } = this;
    this.own = new ClusterClock(clock);
    const ports = {
      ...{ clock: this.own, metrics, log, rng: new SeededRng(options.seed ?? 5) },
      budgets: options.budgets,
      codecs: { json: codec, cbor: codec },
      age: {
        admitsFrom: () => this.isRecent,
        admitsData: (_: string, sentMs: number, bytes: number) => clock.nowMs() - sentMs <= mostOnItsWayMs(bytes),
        met: () => undefined,
      },
    };
    const self = options.cluster === undefined ? SELF : { ...SELF, cluster: options.cluster };
    Object.assign(this.cluster.cluster.members, { tooOld: this.tooOld });
    this.substrate = new Substrate(ports, self, { maxChildren: options.maxChildren ?? 100 }, this.cluster.cluster);
    this.substrate.subscribe((event) => void this.events.push(event));
  }

  /** Opens a socket without sending anything. */
  open(parts: { readonly codec?: LinkCodec; readonly remote?: string } = {}): FakeLink {
    const link = new FakeLink(this.codec, () => this.clock.monotonicMs(), parts);
    this.links.push(link);
    this.substrate.accept(link);
    return link;
  }

  /** Opens a socket and sends a hello. */
  greet(id: string, parts: Parameters<typeof helloOf>[1] = {}): FakeLink {
    const link = this.open();
    link.receive(helloOf(id, parts));
    return link;
  }

  /** Forwards a member's write to the children. */
  sendDown(put: PutMessage): void {
    this.substrate.sendDown(put);
    this.clock.advance(1);
  }

  /** The ids of the current children. */
  get ids(): string[] {
    return this.substrate.children.map((child) => child.id);
  }

  /** The events so far, formatted as `kind id cause`. */
  get story(): string[] {
    return this.events.map(({ kind, child, cause }) => `${kind} ${child.id} ${cause}`);
  }

  /** Finishes closing every socket that the substrate has closed or terminated. */
  endClosed(): void {
    for (const link of this.links) if (link.ending !== undefined) link.end();
  }

  /** Advances time and keeps all open sockets alive by receiving one byte per second on each. */
  live(ms: number): void {
    for (let left = ms; left > 0; left -= 1000) {
      for (const link of this.links) if (link.ending === undefined) link.trickle();
      this.clock.advance(Math.min(1000, left));
    }
  }
}

let processes = 0;

/** Builds a hello. Each call simulates a new process unless `instance` is given. */
export function helloOf(
  id: string,
  parts: Partial<HelloFrame> & { readonly foreign?: true; readonly instance?: string } = {},
): HelloFrame {
  const { foreign, instance = `${id}-${++processes}`, ...rest } = parts;
  const extension = { incarnation: 1, instance, sentMs: 1_795_215_340_000, protocol: PROTOCOL };
  return {
    type: 'hello',
    nodeId: id,
    enclave: 'default',
    address: 'child.test',
    httpPort: 8080,
    inbound: false,
    ...(!foreign && { extension }),
    ...rest,
  };
}
