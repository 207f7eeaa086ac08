import { passesRootLists } from '../../wire/protocol.js';
import { mayLack, type RootListStamp } from '../../wire/root-list-stamp.js';
import type { RootListFrame } from '../frame.js';
import type { ChildSocket } from './child-socket.js';
import type { ParentParts } from './cluster-for-parent.js';

/** Exchanges root lists with the children. Only a child that has sent its stamp gets a `roots` frame. */
export class ChildRootLists {
  readonly #parts: ParentParts;
  readonly #stamps = new WeakMap<ChildSocket, RootListStamp>();

  constructor(parts: ParentParts) {
    this.#parts = parts;
    parts.cluster.rootLists.changes.subscribe(() => {
      for (const child of parts.children.attached()) this.#answer(child);
    });
  }

  /** Ids of the children that have an older list than this node. */
  get behind(): readonly string[] {
    const ours = this.#parts.self.rootList;
    const isBehind = (child: ChildSocket): boolean => {
      const theirs = this.#stamps.get(child);
      return ours !== undefined && theirs !== undefined && mayLack(theirs, ours);
    };
    return this.#idsOf(isBehind);
  }

  /** Ids of the children that can't be sent a list. */
  get unreached(): readonly string[] {
    return this.#idsOf(({ protocol }) => !passesRootLists(protocol));
  }

  receive(child: ChildSocket, { stamp, line }: RootListFrame): void {
    this.#stamps.set(child, stamp);
    if (line !== undefined) this.#parts.cluster.rootLists.keeper?.offer(line, { id: child.id, kind: 'other' });
    this.#answer(child);
  }

  #answer(child: ChildSocket): void {
    const stamp = this.#parts.self.rootList;
    const theirs = this.#stamps.get(child);
    if (stamp === undefined || theirs === undefined) return;
    child.send({ type: 'roots', stamp, line: this.#parts.cluster.rootLists.lineFor(theirs) });
  }

  #idsOf(isMeant: (child: ChildSocket) => boolean): readonly string[] {
    const children = this.#parts.children.attached().filter(isMeant);
    return children.map(({ id }) => id);
  }
}
