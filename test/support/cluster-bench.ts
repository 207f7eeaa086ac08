import type { HostPort } from '../../src/basics/address.js';
import { Cluster } from '../../src/cluster/cluster.js';
import type { ClusterOptions } from '../../src/cluster/options.js';
import type { FormationStart } from '../../src/gossip/formation/formation-start.js';
import { PROFILES } from '../../src/gossip/membership/timing.js';
import type { Member, MemberEventKind } from '../../src/gossip/peers/member.js';
import type { Budgets } from '../../src/ports/budgets.js';
import { ClusterClock } from '../../src/ports/cluster-clock.js';
import type { SendOutcome } from '../../src/ports/transport.js';
import { entityTag, keyHash } from '../../src/store/entry-facts.js';
import { MemoryStore } from '../../src/store/memory-store.js';
import type { Message, NodeInfo, PutMessage } from '../../src/wire/message.js';
import { PROTOCOL } from '../../src/wire/protocol.js';
import { ReadableMetrics, RecordingLog, SeededRng } from './ports.js';
import { ScriptedTransport } from './scripted-transport.js';
import { resetSelf, SELF } from './self.js';
import { VirtualClock } from './virtual-clock.js';

/** The same defaults as in a real node. */
export const GOSSIP_DEFAULTS: ClusterOptions = {
  replication: 3,
  writeTimeoutMs: 5000,
  ttl: { minSeconds: 300, maxSeconds: 86_400 },
  timing: PROFILES.lan,
  localHealth: true,
  syncIntervalMs: 30_000,
  tagOf: entityTag,
  hashOf: keyHash,
  repairBandwidth: 16 * 1024 * 1024,
};

export { FIRST_INCARNATION, IDENTITY, SELF } from './self.js';

interface InfoParts extends Partial<NodeInfo> {
  readonly incarnation?: number;
  /** Defaults to the protocol of this release. */
  readonly protocol?: number;
}

/**
 * Describes node `id` at `id.test:8080`. With an incarnation or an extension it is a repram-node, otherwise an upstream
 * node.
 */
export function infoOf(id: string, parts: InfoParts = {}): NodeInfo {
  const { incarnation, protocol = PROTOCOL, extension: given, ...rest } = parts;
  const info = { id, address: `${id}.test`, port: 9090, httpPort: 8080, enclave: 'default', ...rest };
  const extension = given ?? (incarnation === undefined ? undefined : { incarnation, instance: `${id}${incarnation}` });
  return extension === undefined ? info : { ...info, extension: { protocol, ...extension } };
}

/** Builds a write from another node. */
export function putOf(from: string, messageId: string, parts: Partial<PutMessage> = {}): PutMessage {
  const data = Uint8Array.from(Buffer.from('value'));
  return { type: 'PUT', from, timestampS: 1_795_215_340, messageId, key: 'k', data, ttlSeconds: 600, ...parts };
}

/** Answers as a repram-node would: 200, with a PONG or ACK if the message calls for one. */
export function answerOf(to: HostPort, message: Message): SendOutcome {
  const id = to.host.replace('.test', '');
  const base = { from: id, timestampS: message.timestampS, to: message.from };
  if (message.type === 'PING') return { kind: 'ok', reply: { type: 'PONG', messageId: `${id}-pong`, ...base } };
  if (message.type === 'PUTS')
    return { kind: 'ok', reply: { type: 'ACK', messageId: message.messageId, key: '', ...base } };
  if (message.type !== 'PUT' || !message.wantsReply) return { kind: 'ok' };
  return { kind: 'ok', reply: { type: 'ACK', messageId: message.messageId, key: message.key, ...base } };
}

interface BenchOptions {
  readonly maxBytes?: number;
  readonly budgets?: Budgets;
  readonly cluster?: string;
  /** The seeds and other settings that the node uses to find its cluster. By default there are none. */
  readonly start?: FormationStart;
  /** For tests that need the clock before the bench exists. */
  readonly clock?: VirtualClock;
}

/** One real node among peers that the test plays. The node isn't started: the test advances time and starts probing. */
export class ClusterBench {
  readonly clock: VirtualClock;
  readonly transport: ScriptedTransport;
  readonly metrics: ReadableMetrics = new ReadableMetrics();
  readonly log: RecordingLog = new RecordingLog();
  readonly store: MemoryStore;
  readonly cluster: Cluster;
  readonly events: [MemberEventKind, string][] = [];

  constructor(options: Partial<ClusterOptions> & BenchOptions = {}) {
    resetSelf();
    this.clock = options.clock ?? new VirtualClock();
    this.transport = new ScriptedTransport(this.clock);
    const { clock, transport, metrics, log } = this;
    const own = new ClusterClock(clock);
    this.store = new MemoryStore({ clock: own, metrics, log }, { maxBytes: options.maxBytes ?? 0 });
    const ports = {
      clock: own,
      transport,
      metrics,
      log,
      rng: new SeededRng(7),
      store: this.store,
      budgets: options.budgets,
    };
    const self = options.cluster === undefined ? SELF : { ...SELF, cluster: options.cluster };
    this.cluster = new Cluster(ports, self, { ...GOSSIP_DEFAULTS, ...options }, options.start);
    this.cluster.members.subscribe(({ kind, member }) => void this.events.push([kind, member.id]));
  }

  /** Returns a snapshot of the member. Throws if it is unknown. */
  member(id: string): Member {
    const member = this.cluster.members.get(id);
    if (member === undefined) throw new Error(`no member ${id}`);
    return { ...member };
  }

  /** Makes each node a verified member, then clears the recorded messages and events. */
  async verify(...infos: readonly NodeInfo[]): Promise<void> {
    const { onSend } = this.transport;
    this.transport.onSend = answerOf;
    for (const info of infos) this.cluster.members.learn(info, 'direct');
    await this.clock.run(0);
    this.transport.onSend = onSend;
    this.transport.sent.length = 0;
    this.events.length = 0;
  }
}
