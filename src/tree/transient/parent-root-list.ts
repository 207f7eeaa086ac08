import { passesRootLists } from '../../wire/protocol.js';
import { mayLack, NO_ROOT_LIST, type RootListStamp } from '../../wire/root-list-stamp.js';
import type { RootListFrame, WelcomeFrame } from '../frame.js';
import type { ChildParts } from './cluster-for-child.js';
import type { Parent } from './parent.js';

/**
 * Exchanges root lists with the parent. The child speaks first, and the parent answers each of its frames. The child
 * never answers a frame, so two nodes that reject each other's lists don't loop.
 */
export class ParentRootList {
  readonly #parts: ChildParts;
  /** Set while the parent understands `roots` frames. */
  #parent: Parent | undefined;
  #theirs: RootListStamp = NO_ROOT_LIST;

  constructor(parts: ChildParts) {
    this.#parts = parts;
    parts.cluster.rootLists.changes.subscribe(() => this.#send());
  }

  attached(parent: Parent, { extension }: WelcomeFrame): void {
    this.#parent = passesRootLists(extension?.protocol ?? 0) ? parent : undefined;
    this.#theirs = NO_ROOT_LIST;
    this.#send();
  }

  detached(): void {
    this.#parent = undefined;
  }

  receive(parent: Parent, { stamp, line }: RootListFrame): void {
    if (parent !== this.#parent) return;
    this.#theirs = stamp;
    if (line !== undefined) this.#parts.cluster.rootLists.keeper?.offer(line, { id: parent.info.id, kind: 'parent' });
  }

  /** Starts another exchange if the lists still differ, because either side may have skipped a list. */
  retry(): void {
    const ours = this.#parts.self.rootList;
    if (ours !== undefined && (mayLack(ours, this.#theirs) || mayLack(this.#theirs, ours))) this.#send();
  }

  #send(): void {
    const stamp = this.#parts.self.rootList;
    if (stamp === undefined) return;
    this.#parent?.send({ type: 'roots', stamp, line: this.#parts.cluster.rootLists.lineFor(this.#theirs) });
  }
}
