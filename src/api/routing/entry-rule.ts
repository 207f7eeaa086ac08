// Decides who may use a node's port. A route that asks for credentials is open to all, and checks them itself. Any other
// route serves only nearby addresses, and no other site's pages.

import type { IncomingHttpHeaders } from 'node:http';
import type { Reach } from '../../basics/reach.js';
import { EVERYONE, type IpRange, ipOf, isInRange, rangeOf } from '../../config/address-ranges.js';
import { checksPeers, hasClientTokens, hasRootListSource, isLoopback } from '../../config/checks.js';
import type { NodeConfig } from '../../config/node-config.js';
import { type ForeignPage, foreignPageOf, type PageSettings } from './page-rule.js';

/** `health` includes the status page's HTML and preflights. `data` includes the status. */
export type EntryKind = 'health' | 'peers' | 'admin' | 'metrics' | 'data';

/**
 * Who gets through to a route. `--allow-from` adds its ranges to `private` and `machine`.
 *
 * - `credentials`: those that have the secret, a client certificate or a token.
 * - `private`: private addresses, this machine, and the seeds and members.
 * - `process`: only the node's own client.
 */
type Audience = 'anyone' | 'credentials' | 'private' | 'machine' | 'process';

/** What the configuration says about entry. */
export interface EntrySettings extends PageSettings {
  readonly isProtected: Readonly<Record<Exclude<EntryKind, 'health'>, boolean>>;
  /** A public network with a root list. */
  readonly isOpenNetwork: boolean;
  /** Whether `--host` names an interface other than loopback. */
  readonly isHostGiven: boolean;
  readonly isPortPrivate: boolean;
  readonly allowsEveryone: boolean;
  readonly ranges: readonly IpRange[];
}

/** What changes while the node runs. Addresses are in the form of `Ip.toString`. */
export interface Surroundings {
  readonly isAttached: boolean;
  /** `--inbound auto` hasn't decided yet, and the visit's route waits for that. */
  readonly mayAttach?: boolean;
  readonly own: ReadonlySet<string>;
  /** The seeds and members. */
  readonly peers: ReadonlySet<string>;
}

export interface Visit {
  readonly route: EntryKind;
  /** The connection's address, and then all addresses in the forwarding headers. Each must be allowed. */
  readonly addresses: readonly string[];
  readonly headers: IncomingHttpHeaders;
  /** The status page's data, which gets no CORS headers. */
  readonly isOverview?: boolean;
  /** Whose valid client token the request shows. */
  readonly token?: 'client' | 'process' | undefined;
}

export interface EntryRefusal {
  /** Only `undecided` passes by itself. */
  readonly reason: 'address' | 'page' | 'undecided';
  readonly text: string;
  /** The address that isn't allowed. */
  readonly stranger?: string;
}

/** Private (RFC 1918), shared (RFC 6598), unique local (RFC 4193) and link-local addresses, as ipaddr.js names them. */
const PRIVATE_RANGES: ReadonlySet<string> = new Set(['private', 'carrierGradeNat', 'uniqueLocal', 'linkLocal']);

const PRIVATE_PORT =
  'This port is private to "repram-node mcp". Send the request to a member, or start mcp with --http-port';

const UNDECIDED =
  'This node has no client tokens, and serves only its own machine until a seed has reached it. See /readyz, or set --inbound true';

const ADMIN_ADVICE = 'Admin routes serve only localhost, unless the node has REPRAM_ADMIN_TOKEN';

const PROXY_ADVICE =
  'A forwarding header names it. A proxy with its own login must strip X-Forwarded-For, X-Real-IP and Forwarded';

/** @param machineName this machine's host name */
export function entrySettingsOf(config: NodeConfig, machineName = 'localhost'): EntrySettings {
  const { allowFrom = [], allowOrigins: origins = [], host = 'localhost', protectMetrics = false } = config;
  const data = hasClientTokens(config);
  const names = [config.address, host, machineName, ...origins.map((origin) => URL.parse(origin)?.hostname ?? host)];
  return {
    isProtected: { peers: checksPeers(config), admin: !!config.adminToken, metrics: data && protectMetrics, data },
    isOpenNetwork: config.network === 'public' && hasRootListSource(config),
    isHostGiven: !isLoopback(host),
    isPortPrivate: config.isPortPrivate === true,
    allowsEveryone: allowFrom.includes(EVERYONE),
    ranges: allowFrom.map(rangeOf).filter((range) => range !== undefined),
    origins,
    names: new Set(names.map((name) => name.toLowerCase())),
  };
}

function audienceOf(route: EntryKind, settings: EntrySettings, isAttached: boolean): Audience {
  if (route === 'health') return 'anyone';
  // An attached node answers its peers' address checks like a member, so that it can become one again.
  const servesAsAttached = isAttached && route !== 'peers';
  if (servesAsAttached && settings.isPortPrivate) return 'process';
  if (settings.isProtected[route]) return 'credentials';
  if (settings.allowsEveryone) return 'anyone';
  if (servesAsAttached && !settings.isHostGiven && !settings.isProtected.data) return 'machine';
  return settings.isOpenNetwork ? 'anyone' : 'private';
}

export function reachOf(config: NodeConfig, isAttached: boolean): Reach {
  const settings = entrySettingsOf(config);
  const isLocal = isLoopback(config.host ?? '') && !config.trustProxy;
  const to = (route: EntryKind) => {
    const audience = audienceOf(route, settings, isAttached);
    return audience === 'private' && isLocal ? 'loopback' : audience;
  };
  return { data: to('data'), peers: to('peers'), ...(settings.ranges.length > 0 && { allow_from: config.allowFrom }) };
}

/** Returns `undefined` if the request may go on to its route. */
export function checkEntry(visit: Visit, settings: EntrySettings, around: Surroundings): EntryRefusal | undefined {
  const refusal = refusalInRole(visit, settings, around);
  if (refusal !== undefined || !around.mayAttach) return refusal;
  return mustWait(visit, settings, around) ? { reason: 'undecided', text: UNDECIDED } : undefined;
}

/** A node must not share its cluster's data with neighbours that it may be about to shut out, nor with their nodes. */
function mustWait(visit: Visit, settings: EntrySettings, around: Surroundings): boolean {
  if (visit.route === 'data') return refusalInRole(visit, settings, { ...around, isAttached: true }) !== undefined;
  const isOpen = visit.route === 'peers' && !settings.isHostGiven && audienceOf('peers', settings, false) === 'private';
  const isKnown = (at: string) => isAmong('machine', at, settings, around) || around.peers.has(String(ipOf(at)));
  return isOpen && !visit.addresses.every(isKnown);
}

function refusalInRole(visit: Visit, settings: EntrySettings, around: Surroundings): EntryRefusal | undefined {
  const { route, token } = visit;
  const audience = audienceOf(route, settings, around.isAttached);
  if (route === 'health' || audience === 'credentials' || token === 'process') return undefined;
  if (audience === 'process') return { reason: 'address', text: PRIVATE_PORT };
  if (token === 'client' && route === 'metrics') return undefined;
  const stranger = visit.addresses.find((address) => !isAmong(audience, address, settings, around));
  if (stranger !== undefined) {
    const hint = stranger === visit.addresses[0] || route === 'admin' ? '' : `. ${PROXY_ADVICE}`;
    return { reason: 'address', stranger, text: addressText(stranger, route, audience, settings) + hint };
  }
  const page = settings.isOpenNetwork ? undefined : foreignPageOf(visit.headers, settings);
  return page && { reason: 'page', text: pageText(page, visit, audience, settings) };
}

function isAmong(audience: Audience, address: string, { ranges }: EntrySettings, around: Surroundings): boolean {
  if (audience === 'anyone') return true;
  const ip = ipOf(address);
  if (ip === undefined) return false;
  const kind = ip.range();
  const text = ip.toString();
  const isThisMachine = kind === 'loopback' || around.own.has(text);
  if (isThisMachine || ranges.some((range) => isInRange(ip, range))) return true;
  return audience === 'private' && (PRIVATE_RANGES.has(kind) || around.peers.has(text));
}

/** The option comes early, because a joining node logs only the first 100 characters. */
function addressText(address: string, route: EntryKind, audience: Audience, { isProtected }: EntrySettings): string {
  const fault = `Address not allowed: ${ipOf(address) ?? 'unknown'}`;
  if (route === 'admin') return `${fault}. ${ADMIN_ADVICE}`;
  if (route === 'metrics' && isProtected.data)
    return `${fault} is not in --allow-from. Send a client token, or allow that address`;
  const why =
    audience === 'machine'
      ? 'This attached node has no client tokens, so it serves only its own machine'
      : 'Without a cluster secret and client tokens, a node serves only private addresses';
  return `${fault} is not in --allow-from. ${why}. Set ${credentialsFor(audience)} on the node, or allow that address`;
}

/** Advises only what would let this page use this route. */
function pageText(page: ForeignPage, visit: Visit, audience: Audience, settings: EntrySettings): string {
  const { fault, isOtherSite, canBeNamed } = page;
  if (visit.route === 'peers') return `${fault}. This route is only for nodes`;
  if (isOtherSite && (visit.route === 'admin' || visit.isOverview))
    return `${fault}. Other sites' pages can't read this route`;
  if (visit.route === 'admin') return `${fault}. ${ADMIN_ADVICE}`;
  const advice = canBeNamed
    ? 'Such a page needs a client token, or --allow-origin with its origin on the node'
    : 'It has no origin that the node could allow, so it needs a client token';
  const setUp = settings.isProtected.data ? '' : `. To use tokens, set ${credentialsFor(audience)} on the node`;
  return `${fault}. ${advice}${setUp}`;
}

/** A member refuses to start with client tokens alone, because anyone could still join it. */
function credentialsFor(audience: Audience): string {
  return audience === 'machine' ? 'REPRAM_CLIENT_TOKEN' : 'REPRAM_CLUSTER_SECRET and REPRAM_CLIENT_TOKEN';
}
