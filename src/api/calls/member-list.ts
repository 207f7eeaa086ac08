import { createHash } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { formatHostPort } from '../../basics/address.js';
import { MEMBERS_CUT_SHORT, MEMBERS_HEADER } from '../../contract/http-api.js';
import { isGone, isLive, isOurs, type Member } from '../../gossip/peers/member.js';
import type { RootList } from '../../gossip/peers/roots.js';
import { isSettled } from '../../gossip/state/formation-states.js';
import { type NodeState, whyNotServing } from '../../gossip/state/node-state.js';
import { clusterIdOf } from '../../network/http/deadlines.js';
import { MEMBERS_FIELD } from '../../network/http/plain-requests.js';
import type { ClusterIdentity } from '../../wire/message.js';
import type { Core } from '../parts/core.js';

/** The addresses of one list take at most this much, so that the header passes any client's limit. */
export const MAX_ADDRESS_BYTES = 2048;

/** The line that `MEMBERS_HEADER` describes, and its first field. */
export interface MemberLine {
  readonly tag: string;
  readonly text: string;
}

type Source = Pick<Core, 'self' | 'cluster' | 'state'>;

/** What a line was built from. */
interface Basis {
  readonly revision: number;
  readonly state: NodeState;
  readonly identity: ClusterIdentity;
  readonly rootList: RootList | undefined;
}

/** Tells clients where else they can reach this node's enclave. */
export class MemberList {
  readonly #core: Source;
  #basis: Basis | undefined;
  #line: MemberLine | undefined;

  constructor(core: Source) {
    this.#core = core;
  }

  /** Returns the current line, unless the client has it already or this node has none to give. */
  newsFor(tag: string): MemberLine | undefined {
    if (this.#isOutdated()) this.#rebuild();
    return this.#line?.tag === tag ? undefined : this.#line;
  }

  /** Adds the line to the response if the request asks for it. Call this only once its token is accepted. */
  tell(req: IncomingMessage, res: ServerResponse): void {
    const tag = req.headers[MEMBERS_FIELD];
    const line = typeof tag === 'string' ? this.newsFor(tag) : undefined;
    if (line !== undefined && !res.headersSent) res.setHeader(MEMBERS_HEADER, line.text);
  }

  #isOutdated(): boolean {
    const { self, cluster, state } = this.#core;
    const basis = this.#basis;
    if (basis?.revision !== cluster.members.revision || basis.state !== state.now) return true;
    return basis.identity !== self.identity || basis.rootList !== cluster.members.roots.list;
  }

  #rebuild(): void {
    const { self, cluster, state } = this.#core;
    const { revision, roots } = cluster.members;
    this.#basis = { revision, state: state.now, identity: self.identity, rootList: roots.list };
    this.#line = lineOf(this.#core);
  }
}

function lineOf(core: Source): MemberLine | undefined {
  const { self, cluster, state } = core;
  const clusterId = clusterIdOf(core);
  const isMember = state.now.role === 'member' && isSettled(state.now.cluster) && clusterId !== '';
  if (!isMember || !cluster.members.roots.trusts(self.address)) return undefined;
  const place = `${clusterId} ${encodeURIComponent(self.enclave)}`;
  const addresses = fitted(addressesOf(core));
  const tag = createHash('sha256')
    .update([place, ...addresses].join(' '))
    .digest('base64url')
    .slice(0, 11);
  return { tag, text: [tag, place, formatHostPort(self.address), ...addresses].join(' ') };
}

/** Dead members come last, but stay. Otherwise a node that is cut off would make its clients forget the majority. */
function addressesOf({ self, cluster: { members }, state }: Source): readonly string[] {
  const isListed = (member: Member): boolean =>
    member.enclave === self.enclave &&
    member.verified &&
    isOurs(member) &&
    !isGone(member) &&
    members.roots.trusts(member.address);
  const listed = [...members.all()].filter(isListed);
  const live = listed.filter(isLive).map(({ address }) => formatHostPort(address));
  const dead = listed.filter((member) => !isLive(member)).map(({ address }) => formatHostPort(address));
  if (whyNotServing(state.now) === undefined) live.push(formatHostPort(self.address));
  return [...new Set([...live.sort(), ...dead.sort()])];
}

function fitted(addresses: readonly string[]): readonly string[] {
  let bytes = 0;
  const fitting = addresses.filter((address) => {
    bytes += address.length + 1;
    return bytes <= MAX_ADDRESS_BYTES;
  });
  return fitting.length < addresses.length ? [...fitting, MEMBERS_CUT_SHORT] : fitting;
}
