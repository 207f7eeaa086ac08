import type { MemberEvent } from '../peers/member.js';
import type { MemberTable } from '../peers/member-table.js';
import { isUp } from '../peers/voter-table.js';

/** Tracks how many more nodes can attach to this node and to each member, as last reported. */
export class RoomTable {
  readonly #members: MemberTable;
  /** Each member's last reported room. An entry is deleted when its member dies, leaves or is removed. */
  readonly #said = new Map<string, number>();
  #own: number | undefined;

  constructor(members: MemberTable) {
    this.#members = members;
    members.subscribe((event) => this.#memberChanged(event));
  }

  /** Sets how many more nodes can attach to this node. No room is announced before the first call. */
  announce(room: number): void {
    this.#own = room;
  }

  /** Returns the field to piggyback on a probe or its reply. */
  along(): { readonly room?: number } {
    return this.#own === undefined ? {} : { room: this.#own };
  }

  of(memberId: string): number | undefined {
    return this.#said.get(memberId);
  }

  /** Records the room that `memberId` reported in a message, if any. */
  said(memberId: string, room: number | undefined): void {
    if (room !== undefined && isUp(this.#members.get(memberId))) this.#said.set(memberId, room);
  }

  /**
   * Forgets the room of a member that is no longer live. Uses the current state, because the member may have come
   * back since the event.
   */
  #memberChanged({ member: { id } }: MemberEvent): void {
    if (!isUp(this.#members.get(id))) this.#said.delete(id);
  }
}
