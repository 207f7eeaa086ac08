import { formatSeed, type Seed, sameHostPort, seedIsAt } from '../../basics/address.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { sample } from '../../ports/ports.js';
import { within } from '../../ports/timers.js';
import type { BootstrapOutcome } from '../../ports/transport.js';
import type { BootstrapAnswer, BootstrapRequest, NodeInfo, OtherCluster } from '../../wire/message.js';
import { tooOldText } from '../../wire/protocol.js';
import type { Formation } from '../formation/formation.js';
import { isConfigured, joinsCluster, linksTo } from '../formation/merge-rule.js';
import { DIAL_AGAIN_MS } from '../formation/reachability.js';
import type { SeedFinding, SeedRefusal } from '../formation/seed-book.js';
import type { Peers } from '../peers/peers.js';
import { DUPLICATE_ID_WARNING, raiseAbove, selfBootstrapRequest, UNIQUE_IDS } from '../peers/self.js';
import { SEND_TIMEOUT_MS } from '../peers/sender.js';
import { addressOf } from '../peers/transitions.js';
import { TOKEN_FAULTS, TOKEN_PROBLEMS, TOKEN_REFUSAL, type TokenFault } from './join-tokens.js';

/**
 * How long to wait before contacting a seed again, if its address doesn't belong to any known node. Such a seed may be
 * a load balancer that reaches a different node each time. The wait ends early if a member is lost.
 */
export const ALIAS_REST_MS: number = 5 * 60 * 1000;

/**
 * How long to wait for a seed before also trying the next one. If a seed's machine is down, the connection attempt
 * hangs instead of failing.
 */
export const NEXT_SEED_MS = 250;
/**
 * Used instead of `NEXT_SEED_MS` once a seed accepts the connection. That seed is probably busy with other joiners, and
 * the next one would be too.
 */
const NEXT_SEED_BUSY_MS = 2000;
/** How long to wait for a busy seed's answer. Retrying sooner would only make the seed start over. */
const BUSY_ANSWER_MS = 15_000;
/** How often to repeat a join that an operator has ordered, if the welcome doesn't arrive. */
const ORDERED_RETRIES = 4;

export interface JoinOptions {
  /** Cancels the join and any requests in flight. */
  readonly signal?: AbortSignal;
  /** Called once every seed has been tried and waited for. Some may still answer later. */
  readonly onAsked?: () => void;
  /** An operator asked this node to join the seed's cluster, regardless of its identity. */
  readonly isOrdered?: boolean;
}

type JoinOutcome = BootstrapOutcome | { readonly kind: 'too-old'; readonly nodeId: string };

/** One request to a seed, with its retries. */
interface JoinAttempt {
  readonly signal: AbortSignal | undefined;
  readonly isOrdered: boolean;
  /** Whether the seed's machine has accepted the connection. */
  isTaken: boolean;
}

/**
 * The requesting side of a join (`JoinAdmission` is the other side). A seed only admits nodes that share its cluster
 * identity. Any other node gets the seed's identity in reply. If `joinsCluster` decides to join that cluster, the joiner
 * retries with the seed's identity.
 */
export class Joiner {
  /** This node's join token. It is presented to every seed, and never logged. */
  token: string | undefined;
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #formation: Formation;
  /** The join in progress. Concurrent calls share it until this node knows whether it is reachable. */
  #doubtful: Promise<boolean> | undefined;
  /** The last node id that was logged as existing in both clusters. */
  #twinId: string | undefined;

  constructor(ports: ClusterPorts, peers: Peers, formation: Formation) {
    this.#ports = ports;
    this.#peers = peers;
    this.#formation = formation;
  }

  /**
   * Asks the seeds in turn until one admits this node or the signal aborts. The next seed is asked when one fails or is
   * slow. Returns whether a seed admitted this node. Never rejects.
   *
   * Until this node knows whether it is reachable, every request makes a seed dial back. Concurrent calls share one
   * attempt during that time.
   */
  join(seeds: readonly Seed[], options: JoinOptions = {}): Promise<boolean> {
    if (!this.#formation.reachability.isOpen || options.isOrdered) return this.#ask(seeds, options);
    this.#doubtful ??= this.#ask(seeds, options).finally(() => {
      this.#doubtful = undefined;
    });
    return this.#doubtful;
  }

  async #ask(seeds: readonly Seed[], { signal, onAsked, isOrdered = false }: JoinOptions): Promise<boolean> {
    const asked: Promise<boolean>[] = [];
    for (const seed of seeds) {
      if (signal?.aborted) break;
      if (seedIsAt(seed, this.#peers.self.address)) continue;
      // Use one signal per attempt, because Node.js warns about a leak if a signal has more than ten listeners.
      const attempt: JoinAttempt = { signal: signal && AbortSignal.any([signal]), isOrdered, isTaken: false };
      const joining = this.#joinThrough(seed, attempt);
      asked.push(joining);
      const joined = Promise.race([joining, anyOf(asked)]);
      const { clock } = this.#ports;
      if (await within(clock, joined, NEXT_SEED_MS)) return true;
      if (attempt.isTaken && (await within(clock, joined, NEXT_SEED_BUSY_MS - NEXT_SEED_MS))) return true;
    }
    onAsked?.();
    return anyOf(asked);
  }

  async #joinThrough(seed: Seed, attempt: JoinAttempt): Promise<boolean> {
    const outcome = this.#checked(await this.#askUntilDialled(seed, attempt));
    const isJoined = this.#conclude(seed, outcome, attempt);
    if (outcome.kind !== 'other-cluster' || outcome.cluster.identity.id === '' || attempt.signal?.aborted)
      return isJoined;
    const { cluster, members } = outcome;
    const joins =
      attempt.isOrdered ||
      joinsCluster(this.#formation.mergeFacts, seed, cluster, members) ||
      (await this.#isWantedByAnother(seed, cluster, members, attempt));
    const close = joins && !this.#sharesIds(seed, members) ? this.#peers.identity.open(cluster.identity) : undefined;
    if (close === undefined) {
      this.#formation.sawOther(cluster.identity, { host: seed.ip ?? seed.host, port: seed.port });
      return false;
    }
    try {
      return this.#conclude(seed, await this.#askForWelcome(seed, attempt), attempt);
    } finally {
      close();
    }
  }

  /** The seed may have admitted this node although the request failed, and nothing else retries an ordered join. */
  async #askForWelcome(seed: Seed, attempt: JoinAttempt): Promise<JoinOutcome> {
    for (let left = attempt.isOrdered ? ORDERED_RETRIES : 0; ; left--) {
      const outcome = await this.#askUntilDialled(seed, attempt);
      if (outcome.kind !== 'failed' || left === 0) return outcome;
      await this.#ports.clock.sleep(DIAL_AGAIN_MS, attempt.signal);
      if (attempt.signal?.aborted) return outcome;
    }
  }

  /**
   * A seed that has admitted this process welcomes every retry, even if its first welcome was lost. This node would then
   * reject the seed's members for their cluster identity. With `other-cluster`, it adopts that identity and asks again.
   */
  #checked(outcome: JoinOutcome): JoinOutcome {
    if (outcome.kind !== 'joined' || outcome.answer.atMs === undefined) return outcome;
    const members = outcome.answer.peers.filter(({ id }) => id !== this.#peers.self.id);
    const answerer = members.at(-1);
    const identity = answerer?.extension?.identity;
    if (!answerer || !identity?.id || !this.#peers.members.hasOtherIdentity(answerer)) return outcome;
    const cluster = { identity, isProvisional: false, knowsYou: true, wantsYou: false };
    return { kind: 'other-cluster', cluster, members };
  }

  /**
   * Whether a node id exists in both clusters. If so, they can't merge, because the two nodes would fight over the id.
   */
  #sharesIds(seed: Seed, theirs: readonly NodeInfo[]): boolean {
    const { self, members } = this.#peers;
    const ours = new Map(
      [self, ...members.live().filter(({ state }) => state === 'alive')].map((node) => [node.id, node]),
    );
    const twin = theirs
      .toSorted((a, b) => (a.id < b.id ? -1 : 1))
      .find((info) => {
        const node = ours.get(info.id);
        if (node === undefined || sameHostPort(node.address, addressOf(info))) return false;
        // A volunteer can't keep the roots apart.
        return members.roots.trusts(node.address) && members.roots.trusts(addressOf(info));
      });
    if (twin === undefined || !this.#formation.isSettled) return false;
    const detail = `both clusters have a node with the id ${twin.id}; ${UNIQUE_IDS}`;
    this.#formation.book.note(seed, { state: 'closed', refusal: { cause: 'id-taken', detail } });
    if (this.#twinId !== twin.id)
      this.#ports.log.warn(`cannot merge with another cluster: ${detail}`, { seed: formatSeed(seed) });
    this.#twinId = twin.id;
    return true;
  }

  /**
   * Asks a random member of the other cluster whether one of its configured seeds is in this node's cluster. Members
   * can have different seeds, so asking only the first node isn't enough.
   */
  async #isWantedByAnother(
    seed: Seed,
    { identity }: OtherCluster,
    members: readonly NodeInfo[],
    { signal }: JoinAttempt,
  ): Promise<boolean> {
    if (!this.#formation.isSettled || !isConfigured(this.#formation.mergeFacts, seed)) return false;
    // Skip nodes that have no cluster identity, because they would admit this node instead of just answering.
    const able = members.filter((info) => info.extension?.identity?.id === identity.id);
    const others = able.map(addressOf).filter((address) => !seedIsAt(seed, address));
    const [other] = sample(this.#ports.rng, others, 1);
    if (other === undefined) return false;
    const request = { ...selfBootstrapRequest(this.#peers.self), links: linksTo(this.#formation.mergeFacts, other) };
    const outcome = await this.#ports.transport.bootstrap(other, request, NEXT_SEED_BUSY_MS, signal);
    return outcome.kind === 'other-cluster' && outcome.cluster.identity.id === identity.id && outcome.cluster.wantsYou;
  }

  /**
   * Records the outcome of a join request. Returns true if this node has joined, or if it turned out to be unreachable
   * and must attach to a member instead.
   */
  #conclude(seed: Seed, outcome: JoinOutcome, { signal }: JoinAttempt): boolean {
    const { book, reachability } = this.#formation;
    if (reachability.isUndialable) return true;
    if (outcome.kind === 'joined') return this.#joined(seed, outcome.answer);
    if (signal?.aborted) return false;
    const finding = findingOf(outcome);
    const fields = { seed: formatSeed(seed), ...('reason' in outcome && { reason: outcome.reason }) };
    if (finding.state === 'closed' && book.whyRejectedBy(seed)?.cause !== finding.refusal.cause) {
      this.#ports.log.warn(`rejected by a seed: ${finding.refusal.detail}`, fields);
    } else if (finding.state === 'vacant' || finding.state === 'silent') {
      this.#ports.log.debug('could not join through a seed', fields);
    }
    book.note(seed, finding, finding.state === 'itself' ? ALIAS_REST_MS : 0);
    return false;
  }

  #joined(seed: Seed, { peers, reachable, atMs, isTimeBinding }: BootstrapAnswer): boolean {
    const { clock, log } = this.#ports;
    const { book, reachability } = this.#formation;
    if (reachable === false) {
      book.note(seed, { state: 'met' });
      log.warn('a seed could not connect back to this node; check --address and the firewall', {
        seed: formatSeed(seed),
      });
      return false;
    }
    // Upstream nodes don't run the reachability check and assume that this node is reachable.
    reachability.dialled(reachable === true);
    const there = peers.filter((info) => seedIsAt(seed, addressOf(info)));
    const isBelieved = this.#believes(seed, there[0]);
    book.note(seed, { state: 'met' }, there.length === 0 || !isBelieved ? ALIAS_REST_MS : 0);
    if (!isBelieved) return false;
    // A member lists itself last.
    const answerer = reachable === undefined && atMs === undefined ? undefined : peers.at(-1)?.extension;
    if (answerer !== undefined && !answerer.seeking) this.#formation.metCluster();
    if (atMs !== undefined && isTimeBinding && this.#isNewVolunteer) {
      const restamp = clock.setBack(atMs, this.#peers.self);
      if (restamp !== undefined) this.#ports.store.restamp(restamp);
    }
    this.#learn(peers, there.length === 1 ? there[0] : undefined);
    // This node's writes must supersede earlier writes by other nodes, even if its wall clock is behind.
    if (atMs !== undefined) clock.follow({ ms: atMs, logical: 0 });
    const others = peers.filter(({ id }) => id !== this.#peers.self.id);
    log.info('joined through a seed', { seed: formatSeed(seed), peers: others.length });
    return true;
  }

  /** Whether this node isn't a root, and has proposed nothing in the cluster that it is joining. */
  get #isNewVolunteer(): boolean {
    const { self, members, identity } = this.#peers;
    return !members.roots.includesSelf && (!this.#formation.isSettled || identity.offered.id !== self.identity.id);
  }

  /**
   * If the seed can't connect back to this node, lets it try the other addresses, and repeats the join request until it
   * is clear whether this node is reachable.
   */
  async #askUntilDialled(seed: Seed, attempt: JoinAttempt): Promise<JoinOutcome> {
    const { reachability, addressCheck } = this.#formation;
    for (;;) {
      const wasOpen = reachability.isOpen;
      const outcome = await this.#request(seed, attempt);
      if (!wasOpen || outcome.kind !== 'joined' || outcome.answer.reachable !== false) return outcome;
      this.#ports.log.info('a seed could not connect to this node', { seed: formatSeed(seed) });
      addressCheck.failedAt([seed]);
      reachability.failed();
      const isWorthChecking = addressCheck.mayMove && reachability.isOpen;
      if (isWorthChecking && (await addressCheck.ask([seed], attempt.signal)).kind === 'failed') reachability.failed();
      if (reachability.isUndialable) return outcome;
      if (reachability.isOpen) await this.#ports.clock.sleep(DIAL_AGAIN_MS, attempt.signal);
    }
  }

  /**
   * Sends a join request. If the seed has a later incarnation on record for this node's id, raises the incarnation and
   * retries once.
   */
  async #request(seed: Seed, attempt: JoinAttempt): Promise<JoinOutcome> {
    const { self, identity } = this.#peers;
    const onTaken = (): void => {
      attempt.isTaken = true;
    };
    const ask = async (): Promise<JoinOutcome> => {
      const { token } = this;
      const request: BootstrapRequest = {
        ...selfBootstrapRequest({ ...self, identity: identity.offered }),
        links: linksTo(this.#formation.mergeFacts, seed),
        dialed: { host: seed.ip ?? seed.host, port: seed.port },
        ...(token !== undefined && { token }),
        ...(this.#formation.reachability.isOpen && { wantsReach: true }),
      };
      const patience = { answerMs: BUSY_ANSWER_MS, onTaken };
      return this.#unlessTooOld(
        await this.#ports.transport.bootstrap(seed, request, SEND_TIMEOUT_MS, attempt.signal, patience),
      );
    };
    const outcome = await ask();
    const listed = outcome.kind === 'joined' ? outcome.answer.peers.find(({ id }) => id === self.id) : undefined;
    const conflict = listed?.extension === undefined ? 'none' : raiseAbove(self, listed.extension);
    if (conflict === 'duplicate-id') this.#ports.log.warn(DUPLICATE_ID_WARNING, { seed: formatSeed(seed) });
    return conflict === 'raised' ? ask() : outcome;
  }

  /**
   * A seed that is too old would admit this node. It counts as a seed that has turned this node away. So does a seed with
   * such a node in this enclave, because that node would keep voting this one off the list.
   */
  #unlessTooOld(outcome: BootstrapOutcome): JoinOutcome {
    const { self, members } = this.#peers;
    const others = nodesListedIn(outcome).filter(({ id }) => id !== self.id);
    // A member lists itself last.
    const matters = (info: NodeInfo): boolean =>
      info === others.at(-1) || (info.enclave === self.enclave && members.roots.trusts(addressOf(info)));
    const tooOld = others.findLast((info) => matters(info) && members.refusesAsTooOld(info, 'hearsay'));
    return tooOld === undefined ? outcome : { kind: 'too-old', nodeId: tooOld.id };
  }

  /**
   * @param answerer the seed's own entry in `peers`, if known. Only this node is marked as verified, since the other
   * entries are second-hand
   */
  #learn(peers: readonly NodeInfo[], answerer: NodeInfo | undefined): void {
    const { members, state } = this.#peers;
    const { roots } = members;
    const isFromSettledRoot = answerer !== undefined && roots.has(addressOf(answerer)) && !answerer.extension?.seeking;
    const mayCorrect = isFromSettledRoot && roots.includesSelf && !state.now.hasJoined;
    for (const info of peers) {
      if (info === answerer && members.admit(info)) members.answered(info.id);
      if (info !== answerer && members.learn(info, 'hearsay') && mayCorrect) members.correctAddress(info);
    }
  }

  /**
   * Whether to trust a seed's answer if join tokens are required. A node that is alone trusts any seed that admits it.
   * A node with members trusts only those members and the addresses in `--peers`, because DNS could point anywhere.
   */
  #believes(seed: Seed, there: NodeInfo | undefined): boolean {
    const { members } = this.#peers;
    if (members.gate === undefined) return true;
    if (there !== undefined && members.isShutOut(there.id)) return false;
    if (members.live().length === 0 || members.gate.isExempt(seed)) return true;
    return there !== undefined && members.get(there.id) !== undefined;
  }
}

const ID_TAKEN: SeedRefusal = {
  cause: 'id-taken',
  detail: `a running node has the same node id as this node; ${UNIQUE_IDS}`,
};

function findingOf(outcome: Exclude<JoinOutcome, { readonly kind: 'joined' }>): SeedFinding {
  switch (outcome.kind) {
    case 'self':
      return { state: 'itself' };
    case 'id-taken':
      return { state: 'closed', refusal: ID_TAKEN };
    case 'turned-away':
      return { state: 'closed', refusal: refusalFor(outcome.reason) };
    case 'too-old':
      return { state: 'closed', refusal: { cause: 'too-old', detail: tooOldText(outcome.nodeId) } };
    case 'other-cluster':
      // A seed without an identity is still looking for its own cluster.
      if (outcome.cluster.identity.id === '') return { state: 'silent' };
      return { state: 'other', cluster: outcome.cluster, members: outcome.members };
    case 'vacant':
      return { state: 'vacant' };
    case 'failed':
      return { state: 'silent', ...(outcome.status !== undefined && { status: outcome.status }) };
  }
}

/** Resolves to true as soon as any outcome is true, otherwise to false. The promises must not reject. */
function anyOf(outcomes: readonly Promise<boolean>[]): Promise<boolean> {
  return new Promise((resolve) => {
    for (const outcome of outcomes) void outcome.then((isTrue) => isTrue && resolve(true));
    void Promise.all(outcomes).then((all) => resolve(all.includes(true)));
  });
}

/**
 * Maps a seed's rejection text to a cause and a suggested fix. Other releases send and match the same phrases, so they
 * must not change. The phrases about signatures are shared with the upstream nodes.
 */
const REFUSALS: readonly (readonly [RegExp, SeedRefusal])[] = [
  [
    /missing signature/i,
    { cause: 'secret', detail: 'it has a cluster secret but this node has none; start this node with the same secret' },
  ],
  [
    /no cluster secret/i,
    {
      cause: 'secret',
      detail:
        'it has no cluster secret but this node has one; start this node with --also-accept-unsigned until all nodes have the secret',
    },
  ],
  [
    /invalid signature/i,
    { cause: 'secret', detail: 'it has a different cluster secret; start this node with the same secret' },
  ],
  [
    /not a bootstrap root/i,
    {
      cause: 'refused',
      detail:
        'it is not a root of its public network; restart that seed with NODE_NETWORK=private (Sopholeth) or REPRAM_NETWORK=private',
    },
  ],
  [
    /success\W+false/,
    {
      cause: 'refused',
      detail: 'it may know this node id at another address or in another enclave; wait 90 s, or use another --node-id',
    },
  ],
  [/another cluster/i, { cause: 'cluster', detail: 'it belongs to another cluster; check --cluster' }],
  [
    /speaks HTTPS/i,
    {
      cause: 'tls',
      detail: 'it requires TLS but this node connects without TLS; start this node with --tls-mode prefer',
    },
  ],
  [
    /not speak TLS/i,
    {
      cause: 'tls',
      detail: 'it has TLS disabled but this node connects with TLS; start this node with --tls-mode allow',
    },
  ],
  [
    /dials others with TLS/i,
    {
      cause: 'tls',
      detail: 'it connects with TLS but this node has TLS disabled; start this node with --tls-mode allow',
    },
  ],
  [
    /dials others without TLS/i,
    {
      cause: 'tls',
      detail: 'it connects without TLS but this node requires TLS; start this node with --tls-mode prefer',
    },
  ],
  [/certificate/i, { cause: 'tls', detail: "one node rejects the other's certificate; see the log for details" }],
];

function refusalFor(reason: string): SeedRefusal {
  const faults = Object.keys(TOKEN_FAULTS) as TokenFault[];
  const fault = faults.find((each) => reason.includes(TOKEN_REFUSAL + TOKEN_FAULTS[each]));
  if (fault !== undefined) return { cause: 'token', detail: `it requires a join token, but ${TOKEN_PROBLEMS[fault]}` };
  const known = REFUSALS.find(([words]) => words.test(reason));
  return known?.[1] ?? { cause: 'refused', detail: `it responded with ${reason}` };
}

function nodesListedIn(outcome: BootstrapOutcome): readonly NodeInfo[] {
  if (outcome.kind === 'joined') return outcome.answer.peers;
  return 'members' in outcome ? outcome.members : [];
}
