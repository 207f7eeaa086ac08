import type { ConditionalWriter } from '../consensus/conditional-writer.js';
import { LatencyAnnouncer } from '../consensus/latency-announcer.js';
import type { ListChanger } from '../consensus/list/list-changer.js';
import type { RegisterBudget } from '../consensus/memory/register-budget.js';
import { idleMsFor } from '../consensus/memory/retention.js';
import { Voting } from '../consensus/voting.js';
import { AddressWatch } from '../gossip/formation/address-watch.js';
import { Formation } from '../gossip/formation/formation.js';
import type { FormationStart } from '../gossip/formation/formation-start.js';
import { Membership } from '../gossip/membership/membership.js';
import { Notices } from '../gossip/membership/notices.js';
import type { OperationBook } from '../gossip/membership/operation-book.js';
import type { PresenceCheck } from '../gossip/membership/presence.js';
import type { RoomTable } from '../gossip/membership/room.js';
import type { RootListGossip } from '../gossip/membership/root-list-gossip.js';
import { JoinGate } from '../gossip/peers/join-gate.js';
import type { Latency } from '../gossip/peers/latency.js';
import type { LoopLag } from '../gossip/peers/loop-lag.js';
import type { MemberTable } from '../gossip/peers/member-table.js';
import { Peers } from '../gossip/peers/peers.js';
import type { Self } from '../gossip/peers/self.js';
import { SEND_TIMEOUT_MS, type Sender } from '../gossip/peers/sender.js';
import type { SilentPeers } from '../gossip/peers/silent-peers.js';
import type { VolunteerFilter } from '../gossip/peers/volunteer-filter.js';
import type { VoterTable } from '../gossip/peers/voter-table.js';
import type { OwnState } from '../gossip/state/own-state.js';
import { JoinAdmission } from '../gossip/topology/join-admission.js';
import { Joiner } from '../gossip/topology/joiner.js';
import { TopologySync } from '../gossip/topology/sync.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import { MemberLookups } from '../replication/member-lookups.js';
import { PurgeAnswers } from '../replication/purge/purge-answers.js';
import { Purger } from '../replication/purge/purger.js';
import { QuorumReader } from '../replication/quorum-reader.js';
import { Quorums } from '../replication/quorums.js';
import { Applier, Receiver } from '../replication/receiving/receiver.js';
import { HintedHandoff } from '../replication/repair/hinted-handoff.js';
import { LocalReplica } from '../replication/repair/local-replica.js';
import { Repair } from '../replication/repair/repair.js';
import { ReplicaClient } from '../replication/replica-client.js';
import { ReplicaHandler } from '../replication/replica-handler.js';
import { TtlLimits } from '../replication/ttl-limits.js';
import { UpstreamNodes } from '../replication/upstream/upstream-nodes.js';
import { VolunteerRequests } from '../replication/volunteer-requests.js';
import { ProxyWriter } from '../replication/writes/proxy-writer.js';
import { Spreader } from '../replication/writes/spreader.js';
import { Writer } from '../replication/writes/writer.js';
import { Absence } from './calls/absence.js';
import { AttachedBackend } from './calls/attached-backend.js';
import { Calls } from './calls/calls.js';
import { MemberBackend } from './calls/member-backend.js';
import { Inbox } from './inbox.js';
import { LifeCycle } from './life-cycle.js';
import type { ClusterOptions } from './options.js';
import { Roster } from './roster.js';

/**
 * Creates the parts of gossip, replication and consensus, and connects them. It has no methods. A caller gets only the
 * fields that its `cluster-for-*.ts` file lists.
 *
 * Parts subscribe to events when they are created, so the order of the constructor is the order of their reactions.
 */
export class Cluster {
  // This folder
  /** Writes, reads, looks up and decides values, in either role. */
  readonly calls: Calls;
  readonly inbox: Inbox;
  readonly life: LifeCycle;
  readonly roster: Omit<Roster, 'start' | 'stop'>;

  // Gossip
  readonly state: OwnState;
  readonly members: MemberTable;
  readonly voterTable: VoterTable;
  readonly sender: Pick<Sender, 'sendToChild'>;
  readonly silent: SilentPeers;
  readonly latency: Latency;
  readonly lag: Omit<LoopLag, 'start' | 'stop'>;
  readonly filter: VolunteerFilter;
  readonly rooms: RoomTable;
  readonly rootLists: RootListGossip;
  readonly operations: OperationBook;
  readonly notices: Notices;
  readonly presence: PresenceCheck;
  readonly formation: Formation;
  readonly joiner: Joiner;
  readonly joinAdmission: JoinAdmission;
  readonly addressWatch: Pick<AddressWatch, 'problem' | 'isOnProbation'>;

  // Replication
  readonly ttl: TtlLimits;
  readonly quorums: Quorums;
  /** Stores and spreads entries that are already decided. */
  readonly writer: Pick<Writer, 'confirm' | 'keep' | 'rush' | 'verdictAfter'>;
  readonly proxyWriter: ProxyWriter;
  readonly applier: Pick<Applier, 'merge' | 'mergeExpired' | 'missedWrites' | 'purges' | 'copySeconds' | 'writes'>;
  readonly receiver: Pick<Receiver, 'lossWarningFor'>;
  readonly upstream: Pick<UpstreamNodes, 'hints'>;
  readonly volunteers: VolunteerRequests;
  readonly replica: ReplicaHandler;
  readonly replicaClient: ReplicaClient;
  readonly repair: Repair;
  readonly purger: Pick<Purger, 'obstacle'>;

  // Consensus
  readonly listChanger: ListChanger;
  /** Lets a coordinator change counters and queues. */
  readonly conditional: Pick<ConditionalWriter, 'update' | 'finishVotes'>;
  readonly polls: Pick<Voting['polls'], 'hurryCommits' | 'list'>;
  readonly registers: Pick<Voting['registers'], 'guard'> & { readonly table: { readonly lossMs: number } };
  readonly voteBudget: Pick<RegisterBudget, 'ownBytes'>;

  constructor(ports: ClusterPorts, self: Self, options: ClusterOptions, start?: FormationStart) {
    const { invited } = options;
    const peers = new Peers(ports, self, invited && new JoinGate(ports, invited.exempt), options.roots);
    const { state, members, voterTable, lag } = peers;
    const membership = new Membership(ports, peers, options);
    const { operations } = membership;
    const notices = new Notices(ports.rng, peers, operations, membership.updateSender);
    const sync = new TopologySync(ports, peers, membership, options.syncIntervalMs);
    const formation = new Formation(ports, peers, options, start);
    this.joiner = new Joiner(ports, peers, formation);
    this.joinAdmission = new JoinAdmission(ports, peers, formation, invited?.tokens);

    // A write timeout of 0 means that writes don't wait for a quorum, but reads and proxied writes still do.
    const timeoutMs = options.writeTimeoutMs || SEND_TIMEOUT_MS;
    const ttl = new TtlLimits(peers, options.ttl);
    const applier = new Applier(ports, peers, ttl);
    const { missedWrites, purges } = applier;
    const local = new LocalReplica(ports, applier, options);
    const client = new ReplicaClient(ports, peers, applier, options.timing);
    const hints = new HintedHandoff(ports, peers);
    const repair = new Repair(ports, { peers, local, client, hints, replication: options.replication });
    const voting = new Voting(ports, { peers, client, formation, repair }, { ...options, timeoutMs });
    const { changer: listChanger, writer: conditional } = voting;
    const volunteers = new VolunteerRequests(ports, { peers, repair, raiser: listChanger, ttl });
    const quorums = new Quorums(peers, options);
    const lookups = new MemberLookups(ports, peers, { client, quorums, listChanger, purges });
    const own = new PurgeAnswers(ports, peers, applier, voting);
    const purger = new Purger(ports, peers, { client, own, repair, quorums, minAgeMs: idleMsFor(timeoutMs) });
    const registers = voting.registers.table;
    purges.onCaughtUp = (ms) => registers.dropMissedVotes(ms);
    this.replica = new ReplicaHandler(ports, { peers, applier, local, voting, volunteers, purger });

    const reader = new QuorumReader(ports, { timeoutMs, peers, quorums, client, applier, voting, formation });
    const receiver = new Receiver(ports, peers, applier, voting.adopter);
    const upstream = new UpstreamNodes(ports, peers, receiver, repair, hints, timeoutMs);
    const spreader = new Spreader(ports, peers, repair, upstream, quorums, timeoutMs);
    const writing = { peers, quorums, clock: ports.clock, repair, spreader, upstream, formation };
    const writer = new Writer(ports, options, writing, applier);
    const asMember = new MemberBackend({ state, conditional, writer, reader, lookups, voterTable });
    const absence = new Absence(ports.clock, peers, missedWrites);
    const calling = { state, conditional, adopter: voting.adopter, formation, missedWrites, purges, absence };
    this.calls = new Calls(ports, { ...options, ttl }, calling, asMember);
    this.proxyWriter = new ProxyWriter(ports, writing, applier, receiver, timeoutMs);

    const addressWatch = new AddressWatch(ports, peers, {
      formation,
      reachability: formation.reachability,
      check: formation.addressCheck,
      addresses: start?.addresses,
      hasOwnAddress: start?.hasOwnAddress === true,
      periodMs: options.timing.periodMs,
      giveUpVote: (signal, isWanted) => listChanger.giveUpVote(signal, isWanted),
      onUnreachable: () => repair.missedWrites.open(),
    });

    const shared = { membership, sync, formation, upstream, spreader };
    this.inbox = new Inbox(ports.metrics, peers, { ...shared, volunteers, applier, receiver });
    voting.replicas = writer;
    conditional.reader = reader;
    const announcer = new LatencyAnnouncer(ports, peers, voting.adopter.memory.disk, (announcement) => {
      roster.become(announcement);
      notices.describeSelfToVoters();
    });
    const roster = new Roster(ports, peers, membership, notices);
    const running = { ...shared, roster, repair, purger, listChanger, addressWatch, lag };
    this.life = new LifeCycle(ports, peers, {
      ...running,
      notices,
      operations,
      routeCalls: (parent) => {
        this.calls.backend = parent ? new AttachedBackend(ports, parent, writer, applier, state) : asMember;
      },
    });

    lag.onMeasured = () => announcer.review();
    operations.changes.subscribe(() => state.reconcilers.wake());
    membership.reunion.splits.subscribe(() => repair.merged());
    formation.addressCheck.moves.subscribe(() => roster.become({}));
    formation.actions.subscribe((action) => {
      if (action === 'announce') roster.become({});
      if (action === 'compare') repair.merged();
    });

    this.roster = roster;
    this.state = state;
    this.members = members;
    this.voterTable = voterTable;
    this.sender = peers.sender;
    this.silent = peers.silent;
    this.latency = peers.latency;
    this.lag = lag;
    this.filter = peers.filter;
    this.rooms = membership.rooms;
    this.rootLists = membership.rootLists;
    this.operations = operations;
    this.notices = notices;
    this.presence = membership.presence;
    this.formation = formation;
    this.addressWatch = addressWatch;
    this.ttl = ttl;
    this.quorums = quorums;
    this.writer = writer;
    this.applier = applier;
    this.receiver = receiver;
    this.upstream = upstream;
    this.volunteers = volunteers;
    this.replicaClient = client;
    this.repair = repair;
    this.purger = purger;
    this.listChanger = listChanger;
    this.conditional = conditional;
    this.polls = voting.polls;
    this.registers = voting.registers;
    this.voteBudget = registers.budget;
  }
}
