import type { HostPort } from '../../basics/address.js';
import type { OwnAddresses } from '../../ports/own-addresses.js';
import { isGone, isOurs, type Member } from '../peers/member.js';
import type { MemberTable } from '../peers/member-table.js';

/** Chooses the peers that this node asks to check its address. */
export class Checkers {
  readonly #members: MemberTable;
  readonly #addresses: OwnAddresses | undefined;
  #turn = 0;

  /** @param addresses `undefined` if the address is fixed. All peers then count as being on this machine. */
  constructor(members: MemberTable, addresses: OwnAddresses | undefined) {
    this.#members = members;
    this.#addresses = addresses;
  }

  /** The members that can run a check from another machine. */
  get remote(): readonly Member[] {
    return this.#all.filter((member) => this.#isElsewhere(member));
  }

  isRemote(member: Member): boolean {
    return this.#runsChecks(member) && this.#isElsewhere(member);
  }

  /** Returns the peers for a member's next check. Prefers those on other machines, and then those that are alive. */
  nextMembers(): readonly HostPort[] {
    const { remote } = this;
    const rank = (member: Member): number => (member.state === 'alive' ? 0 : 1);
    return this.#rotated(remote.length > 0 ? remote : this.#all)
      .sort((a, b) => rank(a) - rank(b))
      .map(({ address }) => address);
  }

  /** Picks one address for an attached node, which has no members. */
  nextOf(addresses: readonly HostPort[]): HostPort | undefined {
    return this.#rotated(addresses.filter((address) => this.#members.roots.trusts(address)))[0];
  }

  /** Starts the list with another item at each call. */
  #rotated<Item>(items: readonly Item[]): Item[] {
    const start = this.#turn % Math.max(1, items.length);
    this.#turn++;
    return [...items.slice(start), ...items.slice(0, start)];
  }

  get #all(): readonly Member[] {
    return [...this.#members.all()].filter((member) => this.#runsChecks(member));
  }

  /** Upstream nodes run no checks, and volunteers answer no join requests. */
  #runsChecks(member: Member): boolean {
    return isOurs(member) && this.#members.roots.trusts(member.address) && member.verified && !isGone(member);
  }

  #isElsewhere({ address }: Member): boolean {
    return this.#addresses?.isElsewhere(address.host) === true;
  }
}
