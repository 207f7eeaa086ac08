import { distinctHostPorts, type HostPort, type Seed } from '../../basics/address.js';
import { MAX_CHECKED_HOSTS } from '../../basics/limits.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { EventQueue } from '../../ports/event-queue.js';
import type { OwnAddresses } from '../../ports/own-addresses.js';
import { counters } from '../../ports/ports.js';
import type { Peers } from '../peers/peers.js';
import { selfBootstrapRequest } from '../peers/self.js';
import { SEND_TIMEOUT_MS } from '../peers/sender.js';
import type { Reachability } from './reachability.js';

/** Maximum number of peers that one check asks. */
const MAX_ASKED = 3;
/** How many of the hosts at which joiners have dialled this node are candidates. */
const MAX_DIALLED = 2;

/**
 * - `confirmed`: a peer has reached this process at its address, which may be a new one. `byMember` is false if only
 *   attached nodes have.
 * - `failed`: peers answered, but none of them reached it. `works` is a host at which they did, but that this node may not advertise.
 * - `unanswered`: no peer ran the check.
 */
export type CheckResult =
  | { readonly kind: 'confirmed'; readonly byMember: boolean }
  | { readonly kind: 'failed'; readonly works: string | undefined }
  | { readonly kind: 'unanswered' };

interface Answer {
  readonly peer: Seed;
  readonly hosts: readonly string[];
  readonly isMember: boolean;
}

/**
 * Asks peers to dial this node's candidate addresses, and moves the node to the one at which most of them reach it. This
 * follows libp2p's AutoNAT. No other class changes `Self.address`.
 *
 * The candidates are, best first: the current address, the one that routes to the peer, the other interfaces, the hosts
 * at which joiners have dialled this node, and the address that the peer sees.
 */
export class AddressCheck {
  /** Emits the previous address after each move. */
  readonly moves: EventQueue<HostPort>;
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #reachability: Reachability;
  readonly #addresses: OwnAddresses | undefined;
  readonly #counters;
  #dialled: readonly string[] = [];
  #judges: readonly Seed[] = [];
  #running = 0;

  /** @param addresses `undefined` if the address is fixed */
  constructor(ports: ClusterPorts, peers: Peers, reachability: Reachability, addresses: OwnAddresses | undefined) {
    this.moves = new EventQueue(ports.log, 'own address');
    this.#ports = ports;
    this.#peers = peers;
    this.#reachability = reachability;
    this.#addresses = addresses;
    this.#counters = counters(ports.metrics, {
      repram_address_changes_total: 'Changes of the address that this node advertises.',
    });
  }

  /** A root is identified by its address, so it doesn't move while that address is on the root list. */
  get mayMove(): boolean {
    return this.#addresses !== undefined && !this.#peers.members.roots.includesSelf;
  }

  get isRunning(): boolean {
    return this.#running > 0;
  }

  /** The peers that have failed to dial this node lately. Unlike upstream nodes, they are known to run the check. */
  get judges(): readonly Seed[] {
    return this.#judges;
  }

  /** Called for each join request, with the address that the joiner has dialled. */
  dialledAt({ host, port }: HostPort): void {
    if (port !== this.#peers.self.address.port || !this.#addresses?.allows(host)) return;
    this.#dialled = [...new Set([host, ...this.#dialled])].slice(0, MAX_DIALLED);
  }

  failedAt(peers: readonly Seed[]): void {
    this.#judges = distinctHostPorts([...peers, ...this.#judges]).slice(0, MAX_ASKED);
  }

  /** Never rejects. */
  async ask(peers: readonly Seed[], signal?: AbortSignal): Promise<CheckResult> {
    this.#running++;
    const all = await Promise.all(peers.slice(0, MAX_ASKED).map((peer) => this.#askOne(peer, signal)));
    this.#running--;
    const answers = all.filter((answer) => answer !== undefined);
    if (answers.length === 0 || signal?.aborted) return { kind: 'unanswered' };
    const host = this.#best(answers);
    if (host === undefined) {
      this.failedAt(answers.map(({ peer }) => peer));
      return { kind: 'failed', works: answers.flatMap(({ hosts }) => hosts)[0] };
    }
    const witnesses = answers.filter(({ hosts }) => hosts.includes(host));
    this.#judges = [];
    this.#moveTo(host, 'a peer has reached this node there');
    for (const { peer } of witnesses) this.#reachability.reached(peer.ip ?? peer.host);
    return { kind: 'confirmed', byMember: witnesses.some(({ isMember }) => isMember) };
  }

  /** Moves to the most likely address, because no peer can be asked. */
  async guess(): Promise<void> {
    const { address } = this.#peers.self;
    const host = this.mayMove ? await this.#addresses?.guess() : undefined;
    if (host !== undefined && address === this.#peers.self.address) this.#moveTo(host, 'the interfaces have changed');
  }

  async #askOne(peer: Seed, signal: AbortSignal | undefined): Promise<Answer | undefined> {
    const { self, identity } = this.#peers;
    const check = await this.#candidatesFor(peer);
    const request = { ...selfBootstrapRequest({ ...self, identity: identity.offered }), check };
    const outcome = await this.#ports.transport.bootstrap(
      peer,
      { ...request, wantsReach: true },
      SEND_TIMEOUT_MS,
      signal && AbortSignal.any([signal]),
    );
    if (outcome.kind !== 'joined' || outcome.answer.reachedAt === undefined) return undefined;
    const { reachedAt, peers } = outcome.answer;
    return { peer, hosts: reachedAt, isMember: peers.length > 0 };
  }

  async #candidatesFor(peer: Seed): Promise<readonly string[]> {
    const addresses = this.mayMove ? this.#addresses : undefined;
    const source = await addresses?.sourceFor(peer);
    const { host } = this.#peers.self.address;
    if (addresses === undefined) return [host];
    const local = [...new Set([host, source ?? host, ...addresses.read()])];
    return [...new Set([...local.slice(0, MAX_CHECKED_HOSTS - MAX_DIALLED), ...this.#dialled])];
  }

  /** An address on the root list wins. Otherwise the most confirmations win, and then the current address. */
  #best(answers: readonly Answer[]): string | undefined {
    const { self, members } = this.#peers;
    const isCurrent = (host: string): boolean => host === self.address.host;
    const isListed = (host: string): boolean => members.roots.has({ ...self.address, host });
    const votes = (host: string): number => answers.filter(({ hosts }) => hosts.includes(host)).length;
    const bestFirst = (a: string, b: string): number =>
      Number(isListed(b)) - Number(isListed(a)) || votes(b) - votes(a) || Number(isCurrent(b)) - Number(isCurrent(a));
    const confirmed = answers.flatMap(({ hosts }) => hosts);
    const usable = confirmed.filter((host) => isCurrent(host) || (this.mayMove && this.#addresses?.allows(host)));
    return usable.sort(bestFirst)[0];
  }

  #moveTo(host: string, reason: string): void {
    const { self, members } = this.#peers;
    const previous = self.address;
    if (host === previous.host) return;
    self.address = { ...previous, host };
    this.#reachability.moved();
    members.selfMoved();
    this.#counters.repram_address_changes_total.inc();
    this.#ports.log.info('changed the address to advertise', { address: host, previous: previous.host, reason });
    this.moves.add(previous);
  }
}
