import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { hostname } from 'node:os';
import { ipOf } from '../../config/address-ranges.js';
import { hasRootListSource, hasSeeds } from '../../config/checks.js';
import type { NodeConfig } from '../../config/node-config.js';
import { isSettled } from '../../gossip/state/formation-states.js';
import { BOOTSTRAP_PATH, MESSAGE_PATH, TOPOLOGY_PATH } from '../../network/envelope/paths.js';
import { shownToken } from '../../network/http/admin-access.js';
import type { ClientTokens } from '../../network/http/client-tokens.js';
import { namedAddresses } from '../../network/http/forwarding.js';
import type { UpgradeHandler } from '../../network/http/http-server.js';
import { codeHeader, type RawHeaders, rawResponse, replyText, withoutCors } from '../../network/http/replies.js';
import type { PeerCertificates } from '../../network/http/request-admission.js';
import { parseTarget } from '../../network/http/request-target.js';
import { countersBy, type Ports } from '../../ports/ports.js';
import { within } from '../../ports/timers.js';
import { OVERVIEW_PATH } from '../calls/paths.js';
import type { DataPlane } from '../parts/core.js';
import {
  checkEntry,
  type EntryKind,
  type EntryRefusal,
  type EntrySettings,
  entrySettingsOf,
  type Visit,
} from './entry-rule.js';
import { type AddressPorts, KnownAddresses } from './known-addresses.js';
import { entryOf, type Route } from './route.js';
import { routeAt } from './route-lookup.js';

/** The least time between two log lines for one reason. Anybody can cause a refusal. */
const WARNING_MS = 60_000;
/** How long a node's request waits for name lookups. A dial-back that times out would make this node attach. */
const LOOKUP_MS = 250;

/**
 * An `outsider` is a node at an unknown address, while this node may still attach. Its message or join request goes on,
 * because only the body shows whether it needs an answer.
 */
type Verdict = 'admitted' | 'outsider' | 'refused';

export interface GuardPorts extends Pick<Ports, 'log' | 'metrics'>, AddressPorts {
  readonly clientTokens: ClientTokens;
  /** Set if peers use TLS. */
  readonly peerCertificates?: PeerCertificates | undefined;
}

type GuardCore = Pick<DataPlane, 'self' | 'state' | 'cluster' | 'formation' | 'refusedNode'>;

/** Applies `entry-rule` to every request, WebSocket and connection of the fast lane. */
export class PortGuard {
  readonly #ports: GuardPorts;
  readonly #settings: EntrySettings;
  readonly #config: NodeConfig;
  readonly #hasSeeds: boolean;
  readonly #core: GuardCore;
  readonly #known: KnownAddresses;
  readonly #refusals;
  readonly #warnedMs = { address: Number.NEGATIVE_INFINITY, page: Number.NEGATIVE_INFINITY };
  /** The addresses of each open connection that has asked for data. The node checks them again when it attaches. */
  readonly #admitted = new Map<Socket, readonly string[]>();

  constructor(ports: GuardPorts, config: NodeConfig, core: GuardCore) {
    this.#ports = ports;
    this.#settings = entrySettingsOf(config, hostname());
    this.#config = config;
    this.#hasSeeds = hasSeeds(config) || hasRootListSource(config);
    this.#core = core;
    const members = () => [...core.cluster.members.all()].map(({ address }) => address);
    this.#known = new KnownAddresses(ports, () => [core.self.address, ...core.formation.places, ...members()]);
    this.#refusals = countersBy(ports.metrics, {
      name: 'repram_entry_refusals_total',
      help: "Requests refused because of their address, or because they came from another site's page.",
      label: 'reason',
      values: ['address', 'page'],
    });
    core.state.reconcilers.add(() => this.#reconcile());
  }

  /** Sends the error response if the request is refused. Never rejects. */
  admit(req: IncomingMessage, res: ServerResponse, path: string, route: Route): 'admitted' | Promise<Verdict> {
    const checking = this.#check(req, path, route);
    if (checking === undefined) return 'admitted';
    return checking.then((refusal) => {
      const isOutsider = refusal?.reason === 'undecided' && (path === MESSAGE_PATH || path === BOOTSTRAP_PATH);
      if (refusal !== undefined && !isOutsider) {
        // A page may read why it was refused, but admin routes never send CORS headers.
        if (route.kind === 'admin') withoutCors(req);
        replyText(res, ...responseTo(refusal));
        return 'refused';
      }
      if (req.socket.destroyed) return 'refused';
      return isOutsider ? 'outsider' : 'admitted';
    });
  }

  /** Must run before the other handlers, which take the connection. */
  readonly upgrade: UpgradeHandler = async (req) => {
    const path = parseTarget(req.url ?? '')?.path ?? '';
    const refusal = await this.#check(req, path, routeAt(path).route);
    return refusal === undefined ? 'unknown' : { refusal: rawResponse(...responseTo(refusal)) };
  };

  /** For the fast lane, which serves neither browsers nor proxies. If this returns false, the router decides. */
  admitsPlain(socket: Socket): boolean {
    if (this.#admitted.has(socket) && !this.#mayAttach) return true;
    return this.#admits(plainVisit([socket.remoteAddress ?? '']), socket);
  }

  /** For a preflight: whether its page may use the data routes. The request itself is checked in full. */
  admitsPage({ headers }: IncomingMessage): boolean {
    return this.#checkEntry({ route: 'data', addresses: [], headers }) === undefined;
  }

  /** Returns `undefined` at once if the request is let in without a new look at the addresses. */
  #check(req: IncomingMessage, path: string, route: Route): Promise<EntryRefusal | undefined> | undefined {
    const visit = this.#visitOf(req, path, entryOf(route));
    if (this.#admits(visit, req.socket)) return undefined;
    const isUrgent = visit.route === 'peers' && this.#checkEntry(visit)?.reason === 'undecided';
    const look = isUrgent ? within(this.#ports.clock, this.#known.look(), LOOKUP_MS) : this.#known.look();
    return look.then(() => (this.#admits(visit, req.socket) ? undefined : this.#refuse(visit)));
  }

  #admits(visit: Visit, socket: Socket): boolean {
    if (this.#checkEntry(visit) !== undefined) return false;
    if (visit.route !== 'data' || visit.token === 'process' || socket.destroyed) return true;
    if (!this.#admitted.has(socket)) socket.once('close', () => this.#admitted.delete(socket));
    this.#admitted.set(socket, visit.addresses);
    return true;
  }

  #checkEntry(visit: Visit, known = this.#known.now): EntryRefusal | undefined {
    const mayAttach = this.#mayAttach && (visit.route !== 'peers' || !this.#core.formation.needsJoiners);
    return checkEntry(visit, this.#settings, { ...known, isAttached: this.#isAttached, mayAttach });
  }

  /**
   * Only seeds and former members can make a starting node attach. Once it has settled, a first check that never ends must
   * not shut out its clients.
   */
  get #mayAttach(): boolean {
    const { formation, state, cluster } = this.#core;
    if (cluster.addressWatch.isOnProbation) return true;
    if (!formation.reachability.isOpen || !(this.#hasSeeds || formation.remembered.length > 0)) return false;
    if (state.now.cluster === 'provisional') return false;
    return this.#settings.isProtected.peers || !isSettled(state.now.cluster);
  }

  /** With `--inbound false`, a node counts as attached from its first moment. */
  get #isAttached(): boolean {
    return this.#config.inbound === 'false' || this.#core.state.now.role === 'attached';
  }

  #visitOf(req: IncomingMessage, path: string, route: EntryKind): Visit {
    const { headers, socket } = req;
    const addresses = [socket.remoteAddress ?? '', ...namedAddresses(headers)];
    const visit: Visit = { route, addresses, headers, isOverview: path === OVERVIEW_PATH };
    const { clientTokens, peerCertificates } = this.#ports;
    // Hashing a token costs more than the rest of the check, and the route for values does it again.
    const isTokenOfUse = route === 'metrics' || path === TOPOLOGY_PATH || this.#settings.isPortPrivate;
    const token = isTokenOfUse ? shownToken(req) : undefined;
    const holder = token === undefined ? undefined : clientTokens.holderOf(token);
    if (token === undefined || holder === undefined) return visit;
    if (holder.may !== 'ask') return { ...visit, token: clientTokens.isOwn(token) ? 'process' : 'client' };
    // Nodes read each other's topology. Without a secret, anyone knows their token.
    const isNode = path === TOPOLOGY_PATH && peerCertificates?.whyUntrusted(socket) === undefined;
    return isNode ? { ...visit, route: 'peers' } : visit;
  }

  #refuse(visit: Visit): EntryRefusal {
    const refusal = this.#checkEntry(visit) as EntryRefusal;
    const { reason, text, stranger = '' } = refusal;
    const nowMs = this.#ports.clock.monotonicMs();
    if (reason === 'undecided') return refusal;
    this.#refusals[reason].inc();
    const node = visit.route === 'peers' ? ipOf(stranger) : undefined;
    if (node !== undefined) this.#core.refusedNode.note(node.toString());
    if (nowMs - this.#warnedMs[reason] < WARNING_MS) return refusal;
    this.#warnedMs[reason] = nowMs;
    this.#ports.log.warn('refused a request', { why: text });
    return refusal;
  }

  /** Closes the connections that are no longer allowed. Any wait would let them see the cluster's data. */
  #reconcile(): void {
    if (!this.#isAttached && !this.#mayAttach) return;
    const known = this.#known.withoutLookup;
    for (const [socket, addresses] of this.#admitted)
      if (this.#checkEntry(plainVisit(addresses), known)) socket.destroy();
  }
}

function responseTo({ reason, text }: EntryRefusal): [status: number, text: string, headers: RawHeaders] {
  if (reason === 'undecided') return [503, text, [...codeHeader('unavailable'), 'Retry-After', '1']];
  return [403, text, codeHeader('not_allowed')];
}

function plainVisit(addresses: readonly string[]): Visit {
  return { route: 'data', addresses, headers: {} };
}
