// Deliberate bugs. The patched classes are imported from `src`, so renaming one breaks this file at compile time.

import type { Entry } from '../../../src/basics/entry.js';
import { Calls } from '../../../src/cluster/calls/calls.js';
import { SharedReads } from '../../../src/cluster/calls/shared-reads.js';
import { Formation } from '../../../src/gossip/formation/formation.js';
import { SeedBook } from '../../../src/gossip/formation/seed-book.js';
import { FailureDetector } from '../../../src/gossip/membership/failure-detector.js';
import type { Member } from '../../../src/gossip/peers/member.js';
import { MemberTable } from '../../../src/gossip/peers/member-table.js';
import type { Self } from '../../../src/gossip/peers/self.js';
import { Sender } from '../../../src/gossip/peers/sender.js';
import { Tombstones } from '../../../src/gossip/peers/tombstones.js';
import { Joiner } from '../../../src/gossip/topology/joiner.js';
import { ClusterKeys } from '../../../src/network/envelope/authentication.js';
import { parseRootList, RootListVerifier, rootsOf } from '../../../src/omega/root-list.js';
import { ClusterClock } from '../../../src/ports/cluster-clock.js';
import { CopyCheck } from '../../../src/replication/copy-check.js';
import { Quorums } from '../../../src/replication/quorums.js';
import type { ReadOutcome } from '../../../src/replication/read-outcome.js';
import { Dedup } from '../../../src/replication/receiving/dedup.js';
import { Applier, Receiver } from '../../../src/replication/receiving/receiver.js';
import { HandOver } from '../../../src/replication/repair/hand-over.js';
import { WriteBack } from '../../../src/replication/write-back.js';
import { ProxyWriter } from '../../../src/replication/writes/proxy-writer.js';
import { MemoryStore } from '../../../src/store/memory-store.js';
import { ChildSocket } from '../../../src/tree/substrate/child-socket.js';
import { Children } from '../../../src/tree/substrate/children.js';
import { Outbox } from '../../../src/tree/transient/outbox.js';
import { ParentRepair } from '../../../src/tree/transient/parent-repair.js';
import { TreeManager } from '../../../src/tree/tree-manager.js';
import { INVARIANTS } from '../oracle/invariant.js';
import { CHECKS } from '../scenarios/traps/support.js';
import { TREE_CHECKS } from '../scenarios/tree.js';
import { SimNode } from '../world/node.js';
import { ADDRESSES } from './addresses.js';
import { FENCES } from './fences.js';
import { JOBS } from './jobs.js';
import { OPERATIONS } from './operations.js';
import { both, getter, type Mutation, method, type Plant } from './patch.js';
import { PROGRAMS } from './programs.js';
import { PURGES } from './purges.js';
import { SLOWNESS } from './slowness.js';
import { UNEQUAL } from './unequal.js';
import { VOLUNTEERS } from './volunteers.js';
import { VOTERS } from './voters.js';

const ROUNDS = new WeakMap<SharedReads, Map<string, Promise<ReadOutcome>>>();

const HOUR_MS = 3_600_000;

function expiringLater(entry: Entry, ms: number): Entry {
  const { key, bytes, createdMs, ttlSeconds, expiresAtMs, version } = entry;
  return { key, bytes, createdMs: createdMs + ms, ttlSeconds, expiresAtMs: expiresAtMs + ms, version };
}

const VALUES: readonly Mutation[] = [
  {
    name: 'expired-is-served',
    caughtBy: INVARIANTS.expiry,
    scenario: 'mixed',
    plant: method(MemoryStore, 'put', (_, put, entry) => put(expiringLater(entry, 1000))),
  },
  {
    name: 'copies-live-an-hour-longer',
    caughtBy: INVARIANTS.lifetime,
    scenario: 'mixed',
    plant: method(Applier, 'apply', (_, apply, entry) => apply(expiringLater(entry, HOUR_MS))),
  },
  {
    name: 'copies-expire-early-between-equal-clocks',
    caughtBy: INVARIANTS.lifetime,
    scenario: 'rolling-restart',
    plant: method(Applier, 'apply', (_, apply, entry) => apply(expiringLater(entry, -50))),
  },
  {
    name: 'values-go-early',
    caughtBy: INVARIANTS.retention,
    scenario: 'mixed',
    seed: 2,
    plant: method(MemoryStore, 'put', (_, put, entry) => put(expiringLater(entry, -1000))),
  },
  {
    name: 'a-byte-is-lost-on-the-way',
    caughtBy: INVARIANTS.authenticity,
    scenario: 'mixed',
    plant: method(Applier, 'apply', (_, apply, entry) => apply({ ...entry, bytes: entry.bytes.slice(1) })),
  },
  {
    name: 'receivers-stamp-writes-anew',
    caughtBy: INVARIANTS.versions,
    scenario: 'mixed',
    plant: method(Applier, 'entryOf', (_, entryOf, message) => {
      const entry = entryOf(message);
      return { ...entry, version: { ...entry.version, ms: entry.version.ms + 1 } };
    }),
  },
  {
    name: 'clocks-do-not-follow-each-other',
    caughtBy: CHECKS.lastWrite,
    scenario: 'wrong-clocks',
    plant: method(ClusterClock, 'follow', () => undefined),
  },
  {
    name: 'a-read-of-nothing-finds-something',
    caughtBy: INVARIANTS.history,
    scenario: 'mixed',
    plant: method(SimNode, 'get', (_, get, key) => get(key) ?? { bytes: Buffer.from('made up'), expiresAtMs: 0 }),
  },
  {
    name: 'signatures-are-not-checked',
    caughtBy: INVARIANTS.authenticity,
    scenario: 'unsigned',
    plant: method(ClusterKeys, 'verify', () => 'ok' as const),
  },
];

const WRITES: readonly Mutation[] = [
  {
    name: 'writes-are-answered-before-the-quorum',
    caughtBy: INVARIANTS.quorum,
    scenario: 'mixed',
    plant: method(Calls, 'begin', (_, begin, value, done) => {
      begin(value, () => undefined);
      done('quorum', undefined);
    }),
  },
  {
    name: 'the-dead-do-not-count-for-the-quorum',
    caughtBy: INVARIANTS.quorum,
    scenario: 'majority-crash',
    seed: 5,
    plant: both(
      method(MemberTable, 'replicaCount', (members) => 1 + members.enclavePeers().length),
      getter(Quorums, 'writesNeedVoters', () => false),
    ),
  },
  {
    name: 'a-write-without-room-is-acknowledged',
    caughtBy: INVARIANTS.quorum,
    scenario: 'full-peer',
    plant: method(Receiver, 'receiveAll', (_, receiveAll, message) => {
      const notes = receiveAll(message);
      if (notes === undefined) return undefined;
      const { lacking: _lacking, ...others } = notes;
      return others;
    }),
  },
  {
    name: 'rumoured-nodes-acknowledge',
    caughtBy: INVARIANTS.quorum,
    scenario: 'false-acks-rumoured',
    seed: 167,
    plant: method(MemberTable, 'learn', (members, learn, info, evidence) => {
      const isMember = learn(info, evidence);
      members.heard(info.id);
      members.answered(info.id);
      return isMember;
    }),
  },
  {
    name: 'a-write-without-quorum-is-never-answered',
    caughtBy: INVARIANTS.answers,
    scenario: 'mixed',
    plant: method(Calls, 'begin', (_, begin, value, done) => {
      begin(value, (outcome, entry) => outcome !== 'pending' && done(outcome, entry));
    }),
  },
  {
    name: 'writes-do-not-wait-for-the-seeds',
    caughtBy: CHECKS.early,
    scenario: 'early-write',
    plant: both(
      getter(Formation, 'isHolding', () => false),
      both(
        getter(Formation, 'mayBeAlone', () => true),
        method(Formation, 'arrival', () => undefined),
      ),
    ),
  },
  {
    name: 'a-quorum-read-asks-nobody',
    caughtBy: CHECKS.quorumRead,
    scenario: 'quorum-reads',
    plant: method(Calls, 'read', () => Promise.resolve({ kind: 'absent' })),
  },
  {
    name: 'a-quorum-read-returns-a-value-that-no-majority-has',
    caughtBy: INVARIANTS.registers,
    scenario: 'overlapping-reads',
    plant: method(WriteBack, 'spread', () => Promise.resolve({ kind: 'spread', copies: 0 })),
  },
  {
    name: 'a-quorum-read-joins-a-running-round',
    caughtBy: INVARIANTS.registers,
    scenario: 'busy-key',
    plant: method(SharedReads, 'read', (reads, read, key) => {
      const rounds = ROUNDS.get(reads) ?? new Map<string, Promise<ReadOutcome>>();
      const outcome = rounds.get(key) ?? read(key).finally(() => rounds.delete(key));
      ROUNDS.set(reads, rounds.set(key, outcome));
      return outcome;
    }),
  },
  {
    name: 'a-quorum-read-counts-its-own-copy-as-a-majority',
    caughtBy: INVARIANTS.registers,
    scenario: 'busy-key',
    seed: 140,
    plant: method(CopyCheck, 'outcomeOf', (_, outcomeOf, replies) => outcomeOf([...replies, ...replies, ...replies])),
  },
  {
    name: 'writes-go-to-all-enclaves',
    caughtBy: INVARIANTS.enclaves,
    scenario: 'enclaves',
    plant: method(MemberTable, 'enclavePeers', (members) => members.live()),
  },
  {
    name: 'a-repeated-write-is-new',
    caughtBy: INVARIANTS.repetition,
    scenario: 'old-duplicates',
    plant: method(Dedup, 'add', (_, add, id) => add(id) || true),
  },
  {
    name: 'repair-takes-nothing',
    caughtBy: INVARIANTS.replicas,
    scenario: 'majority-crash',
    plant: method(Applier, 'merge', () => 'stale' as const),
  },
];

/** Overwrites read-only state in a way that the node's own code never may. */
function overwrite<Known extends object>(known: Known | undefined, fields: Partial<Known>): void {
  if (known !== undefined) Object.assign(known, fields);
}

const MEMBERS: readonly Mutation[] = [
  {
    name: 'old-news-replaces-newer',
    caughtBy: INVARIANTS.incarnations,
    scenario: 'mixed',
    plant: method(MemberTable, 'learn', (members, learn, info, evidence) => {
      const { extension } = info;
      if (extension !== undefined) overwrite<Member>(members.get(info.id), { extension });
      return learn(info, evidence);
    }),
  },
  {
    name: 'a-node-lists-itself',
    caughtBy: INVARIANTS.selfListing,
    scenario: 'mixed',
    plant: method(SimNode, 'start', ({ self, core }, start) => {
      const { members } = core.cluster;
      const learn = members.learn.bind(members);
      const { id, address } = self;
      members.learn = (...args) => {
        overwrite<Self>(self, { id: 'nobody', address: { host: 'nowhere', port: 1 } });
        const isMember = learn(...args);
        overwrite<Self>(self, { id, address });
        return isMember;
      };
      start();
    }),
  },
  {
    name: 'a-goodbye-is-forgotten',
    caughtBy: INVARIANTS.goodbyes,
    scenario: 'late-word',
    plant: method(MemberTable, 'learn', (members, learn, info, evidence) => {
      overwrite<Member>(members.get(info.id), { saidGoodbye: false });
      return learn(info, evidence);
    }),
  },
  {
    name: 'hearsay-revives-the-dead',
    caughtBy: INVARIANTS.revival,
    scenario: 'talk-of-the-dead',
    plant: method(MemberTable, 'learn', (members, learn, info, evidence) => {
      const isMember = learn(info, evidence);
      if (members.get(info.id)?.state !== 'dead') return isMember;
      members.heard(info.id);
      members.answered(info.id);
      return isMember;
    }),
  },
  {
    name: 'the-removed-are-not-barred',
    caughtBy: INVARIANTS.removals,
    scenario: 'removed-alive',
    plant: method(Tombstones, 'bars', () => false),
  },
  {
    name: 'an-accusation-evicts',
    caughtBy: INVARIANTS.evidence,
    scenario: 'mixed',
    plant: method(MemberTable, 'accuse', (members, _, id) => {
      const kinds = [1, 2, 3].map(() => members.probeFailed(id, true));
      return kinds.at(-1);
    }),
  },
  {
    name: 'nobody-is-evicted',
    caughtBy: INVARIANTS.convergence,
    scenario: 'mixed',
    seed: 2,
    plant: method(MemberTable, 'probeFailed', () => undefined),
  },
  {
    name: 'members-are-forgotten-after-half-a-minute',
    caughtBy: INVARIANTS.stability,
    scenario: 'clean-start-3',
    plant: membersAreForgotten(),
  },
  {
    name: 'the-dead-are-not-looked-for',
    caughtBy: 'the lost node is found',
    scenario: 'without-seeds',
    plant: method(MemberTable, 'dead', () => []),
  },
];

function membersAreForgotten(): Plant {
  const ticks = new WeakMap<MemberTable, number>();
  return method(MemberTable, 'forgetDead', (members, forgetDead) => {
    forgetDead();
    const ticked = (ticks.get(members) ?? 0) + 1;
    ticks.set(members, ticked);
    if (ticked > 30) for (const { id } of members.live()) members.replaced(id);
  });
}

const TRAFFIC: readonly Mutation[] = [
  {
    name: 'every-sync-is-answered',
    caughtBy: INVARIANTS.syncs,
    scenario: 'old-storm',
    // A SYNC from a newly arrived member is answered immediately, so make every member look new.
    plant: method(MemberTable, 'learn', (members, learn, info, evidence) => {
      const { arrival = 0 } = members.get(info.id) ?? {};
      Object.assign(members.get(info.id) ?? {}, { arrival: arrival + 1000 });
      return learn(info, evidence);
    }),
  },
  {
    name: 'every-hint-leads-to-a-probe',
    caughtBy: INVARIANTS.probes,
    scenario: 'word-of-the-dead',
    plant: method(FailureDetector, 'hint', (detector, _, id) => {
      detector.memberChanged({ kind: 'moved', member: { id, state: 'alive' } as Member });
    }),
  },
  {
    name: 'a-busy-peer-is-asked-at-once',
    caughtBy: INVARIANTS.retries,
    scenario: 'busy-peer',
    plant: method(Sender, 'send', async (sender, _, member, message, withinMs = 5000) => {
      let outcome = await sender.once(member, message, withinMs);
      for (let i = 0; i < 50 && outcome.kind === 'busy'; i++) outcome = await sender.once(member, message, withinMs);
      return outcome;
    }),
  },
  {
    name: 'probes-are-sent-a-dozen-times',
    caughtBy: INVARIANTS.idle,
    scenario: 'without-seeds',
    plant: method(Sender, 'once', (_, once, ...args) => {
      for (let i = 0; i < 12; i++) void once(...args);
      return once(...args);
    }),
  },
  {
    name: 'seeds-are-asked-for-ever',
    caughtBy: INVARIANTS.seeds,
    scenario: 'idle',
    plant: method(SeedBook, 'unmet', (_, __, seeds) => seeds),
  },
  {
    name: 'seeds-are-asked-twice-at-a-time',
    caughtBy: INVARIANTS.singleFlight,
    scenario: 'lone-survivor',
    plant: method(Joiner, 'join', (_, join, ...args) => {
      void join(...args);
      return join(...args);
    }),
  },
  {
    name: 'root-lists-of-anybody-are-used',
    caughtBy: INVARIANTS.rootLists,
    scenario: 'root-lists',
    plant: method(RootListVerifier, 'verify', (_, __, line) => {
      const parsed = parseRootList(line);
      if (!parsed.ok) return parsed;
      const { list } = parsed;
      return { ok: true as const, list: { ...list, roots: rootsOf(list), key: '' } };
    }),
  },
];

const TREE: readonly Mutation[] = [
  {
    name: 'a-node-that-can-be-dialled-attaches',
    caughtBy: INVARIANTS.attachment,
    scenario: 'mixed',
    plant: method(SimNode, 'start', ({ id, core }, start) => {
      start();
      if (id === 'n2') core.tree.transient.start();
    }),
  },
  {
    name: 'nobody-takes-children',
    caughtBy: INVARIANTS.reattachment,
    scenario: 'tree-faults',
    plant: getter(TreeManager, 'mayAccept', () => false),
  },
  {
    name: 'children-without-bound',
    caughtBy: INVARIANTS.bounds,
    scenario: 'tree-full',
    plant: getter(Children, 'room', () => 1),
  },
  {
    name: 'the-copy-of-a-transient-counts',
    caughtBy: INVARIANTS.carriedQuorum,
    scenario: 'tree-losses',
    seed: 13,
    plant: method(Outbox, 'add', (outbox, add, message, ...rest) => {
      add(message, ...rest);
      outbox.ended(message.messageId, 'quorum');
    }),
  },
  {
    name: 'writes-go-down-twice',
    caughtBy: INVARIANTS.downlink,
    scenario: 'tree-losses',
    plant: method(ChildSocket, 'sendAll', (_, sendAll, frames) => sendAll([...frames, ...frames])),
  },
  {
    name: 'transients-compare-nothing',
    caughtBy: INVARIANTS.carried,
    scenario: 'tree-faults',
    plant: method(ParentRepair, 'setParent', () => undefined),
  },
  {
    name: 'a-parent-confirms-on-its-own-copy',
    caughtBy: INVARIANTS.carriedQuorum,
    scenario: 'tree-losses',
    plant: method(ProxyWriter, 'write', (_, write, put, source) => {
      source.ended(put, 'quorum');
      return write(put, source);
    }),
  },
  {
    name: 'a-new-parent-is-not-sent-what-waits',
    caughtBy: TREE_CHECKS.resent,
    scenario: 'tree-losses',
    plant: method(Outbox, 'rewind', () => undefined),
  },
];

const LIFE_CYCLE: readonly Mutation[] = [
  {
    name: 'last-copies-are-left-behind',
    caughtBy: 'n2 has every value',
    scenario: 'last-copies',
    seed: 3,
    plant: method(HandOver, 'run', () => Promise.resolve()),
  },
  {
    name: 'one-member-with-everything-is-enough',
    caughtBy: CHECKS.handedOver,
    scenario: 'loss-after-leaving',
    plant: getter(HandOver, 'copies', (_, sound) => ({ ...sound, wanted: Math.min(1, sound.wanted) })),
  },
];

export const MUTATIONS: readonly Mutation[] = [
  ...VALUES,
  ...WRITES,
  ...VOTERS,
  ...FENCES,
  ...JOBS,
  ...PROGRAMS,
  ...SLOWNESS,
  ...MEMBERS,
  ...TRAFFIC,
  ...TREE,
  ...LIFE_CYCLE,
  ...OPERATIONS,
  ...UNEQUAL,
  ...PURGES,
  ...VOLUNTEERS,
  ...ADDRESSES,
];
