import type { SimHost } from '../world/host.js';
import { isTransient, type SimNode } from '../world/node.js';
import type { WorldObserver } from '../world/observer.js';
import type { SimLink } from '../world/sim-link.js';
import type { World } from '../world/world.js';
import { INVARIANTS, type Invariant, writeText } from './invariant.js';
import { type Cast, isOurs, PerNode } from './ledger.js';
import { type FramedWrite, readFrame } from './wire.js';

/** One process's sockets, grouped by handshake state. */
interface Sockets {
  /**
   * Open links on which the process sent a hello. A link moves from `greeted` to `welcomed` when the welcome arrives.
   */
  greeted: SimLink[];
  welcomed: SimLink[];
  /** Total number of welcomes received. */
  welcomes: number;
  /** Total number of goodbyes received from a parent. */
  goodbyes: number;
  /** Open links on which the process welcomed a child. */
  children: SimLink[];
}

/**
 * Tracks which transient is attached to which parent, based on the frames sent over links. Closed links are dropped
 * whenever a new link is added, so the lists are bounded by the number of open sockets.
 */
export class TreeWatch implements WorldObserver {
  readonly #cast: Cast;
  /** Each process's sockets. Bounded by the number of processes in the run. */
  readonly #sockets = new WeakMap<SimNode, Sockets>();
  /** The number of hellos that all nodes have sent. */
  hellos = 0;

  constructor(cast: Cast) {
    this.#cast = cast;
  }

  linkSaid(link: SimLink, data: string | Uint8Array): void {
    const type = readFrame(data)?.type;
    if (type !== 'hello' && type !== 'welcome') return;
    const sockets = this.#of(link);
    if (sockets === undefined) return;
    if (type === 'hello') this.hellos++;
    if (type === 'hello') sockets.greeted = [...sockets.greeted.filter(isOpen), link];
    else sockets.children = [...sockets.children.filter(isOpen), link];
  }

  linkHeard(link: SimLink, data: string | Uint8Array): void {
    const type = readFrame(data)?.type;
    if (type !== 'welcome' && type !== 'goodbye') return;
    const sockets = this.#of(link);
    if (sockets === undefined) return;
    sockets.greeted = sockets.greeted.filter((other) => other !== link);
    if (type === 'goodbye' && sockets.welcomed.includes(link)) sockets.goodbyes++;
    if (type !== 'welcome') return;
    sockets.welcomes++;
    sockets.welcomed = [...sockets.welcomed.filter(isOpen), link];
  }

  /** Returns the open links on which the process is waiting for an answer to its hello. */
  greeted(node: SimNode): readonly SimLink[] {
    return this.#sockets.get(node)?.greeted.filter(isOpen) ?? [];
  }

  /** Returns the open links on which the process was welcomed. */
  welcomed(node: SimNode): readonly SimLink[] {
    return this.#sockets.get(node)?.welcomed.filter(isOpen) ?? [];
  }

  /** Returns the open links on which the process welcomed a child. */
  children(node: SimNode): readonly SimLink[] {
    return this.#sockets.get(node)?.children.filter(isOpen) ?? [];
  }

  /** Returns how many times a parent accepted the process. */
  welcomes(node: SimNode): number {
    return this.#sockets.get(node)?.welcomes ?? 0;
  }

  /** Returns how many times a parent asked the process to move. */
  goodbyes(node: SimNode): number {
    return this.#sockets.get(node)?.goodbyes ?? 0;
  }

  /** Returns the node's parent, if both ends consider the link open. */
  parentOf(node: SimNode): SimNode | undefined {
    const link = this.welcomed(node).find(({ far }) => far?.isOpen);
    const parent = link?.far && this.hostOf(link.far);
    return isOurs(parent) ? parent : undefined;
  }

  hostOf({ process }: SimLink): SimHost | undefined {
    return this.#cast.of(process);
  }

  #of(link: SimLink): Sockets | undefined {
    const node = this.hostOf(link);
    if (!isOurs(node)) return undefined;
    let sockets = this.#sockets.get(node);
    if (sockets === undefined) {
      sockets = { greeted: [], welcomed: [], welcomes: 0, goodbyes: 0, children: [] };
      this.#sockets.set(node, sockets);
    }
    return sockets;
  }
}

function isOpen(link: SimLink): boolean {
  return link.isOpen;
}

/**
 * Checks that a transient waits for one welcome at a time and has at most one parent. The old socket may stay open
 * during the search for a new parent, but must close once that parent is found. No node may attach to itself, and
 * members may not attach at all.
 */
export class AttachedToOne implements Invariant {
  readonly #world: World;
  readonly #tree: TreeWatch;
  /** Nodes that sent a hello or were welcomed in the current step. */
  readonly #changed = new Set<SimNode>();

  constructor(world: World, tree: TreeWatch) {
    this.#world = world;
    this.#tree = tree;
  }

  linkSaid(link: SimLink, data: string | Uint8Array): void {
    if (readFrame(data)?.type === 'hello') this.#note(link);
  }

  linkHeard(link: SimLink, data: string | Uint8Array): void {
    if (readFrame(data)?.type === 'welcome') this.#note(link);
  }

  stepped(): void {
    if (this.#changed.size === 0) return;
    for (const node of this.#changed) if (!node.process.hasEnded) this.#look(node);
    this.#changed.clear();
  }

  #note(link: SimLink): void {
    const node = this.#tree.hostOf(link);
    if (isOurs(node)) this.#changed.add(node);
  }

  #look(node: SimNode): void {
    const greeted = this.#tree.greeted(node);
    const welcomed = this.#tree.welcomed(node);
    const isItself = ({ far }: SimLink): boolean => far !== undefined && this.#tree.hostOf(far)?.id === node.id;
    if (welcomed.some(isItself)) this.#violated(`${node.id} is attached to itself`);
    if (!node.isTransient)
      this.#violated(`${node.id} is a member, but tried to attach to ${this.#names([...greeted, ...welcomed])}`);
    if (greeted.length > 1) this.#violated(`${node.id} is waiting for welcomes from ${this.#names(greeted)}`);
    if (welcomed.length > 1) this.#violated(`${node.id} is attached to ${this.#names(welcomed)}`);
  }

  #names(links: readonly SimLink[]): string {
    return links.map(({ far, remote }) => (far && this.#tree.hostOf(far)?.id) ?? remote).join(' and ');
  }

  #violated(detail: string): void {
    this.#world.violated(INVARIANTS.attachment, detail);
  }
}

/**
 * How long a transient may take to attach once a parent with room is reachable. This is the longest backoff
 * between rounds, plus the timeouts for a dead socket and for one unresponsive candidate.
 */
const REATTACHED_WITHIN_MS: number = 60_000 + 10_000 + 5000;

/** Checks that every transient eventually attaches to a running member that treats it as a child. */
export class Reattachment {
  readonly #world: World;
  readonly #tree: TreeWatch;

  constructor(world: World, tree: TreeWatch) {
    this.#world = world;
    this.#tree = tree;
  }

  /**
   * Runs the world until all transients are attached. Returns the time this took, in milliseconds.
   *
   * @param afterMs how much of the allowed time has already passed
   */
  async wait(afterMs: number): Promise<number> {
    const beganMs = this.#world.elapsedMs;
    const leftMs = Math.max(0, REATTACHED_WITHIN_MS - afterMs);
    if (!(await this.#world.runUntil(() => this.#detached === undefined, leftMs))) {
      const detached = this.#world.transients.filter((node) => !this.#isAttached(node)).map(({ id }) => id);
      this.#world.violated(
        INVARIANTS.reattachment,
        `still detached after ${REATTACHED_WITHIN_MS} ms: ${detached.join(' ')}`,
      );
      await this.#world.run(0);
    }
    return this.#world.elapsedMs - beganMs;
  }

  get #detached(): SimNode | undefined {
    return this.#world.transients.find((node) => !this.#isAttached(node));
  }

  #isAttached(node: SimNode): boolean {
    return this.#tree.parentOf(node)?.isTransient === false;
  }
}

/** Minimum time that a parent remembers a write it sent to a child. */
const WINDOW_MS = 60_000;

/**
 * Checks that a parent sends each write to a child at most once a minute, across all sockets, and never sends a child
 * its own writes.
 */
export class SentDownOnce implements Invariant {
  readonly #world: World;
  readonly #tree: TreeWatch;
  /** Send times by parent, then by child and message id. `scan` drops entries older than `WINDOW_MS`. */
  readonly #sentMs = new PerNode<string, number>();

  constructor(world: World, tree: TreeWatch) {
    this.#world = world;
    this.#tree = tree;
  }

  linkSaid(link: SimLink, data: string | Uint8Array): void {
    for (const frame of readFrame(data)?.writes ?? []) this.#check(link, frame);
  }

  #check(link: SimLink, frame: FramedWrite): void {
    const parent = this.#tree.hostOf(link);
    const child = link.far && this.#tree.hostOf(link.far);
    if (!isOurs(parent) || child === undefined || isTransient(parent)) return;
    const write = frame.data && this.#world.clients.writeOf({ bytes: frame.data });
    if (write?.isConditional || frame.data?.byteLength === 0) return;
    if (write !== undefined && write.host.id === child.id) {
      this.#violated(`${parent.id} sent ${writeText(write)} back to ${child.id}`);
    }
    const sent = this.#sentMs.of(parent);
    const name = `${child.id} ${frame.messageId}`;
    const beforeMs = sent.get(name);
    const nowMs = this.#world.elapsedMs;
    // Reinsert the entry to keep the map ordered by send time.
    sent.delete(name);
    sent.set(name, nowMs);
    if (beforeMs === undefined || nowMs - beforeMs >= WINDOW_MS) return;
    this.#violated(
      `${parent.id} sent ${frame.messageId} to its child ${child.id} twice, first at ${beforeMs.toFixed(0)} ms`,
    );
  }

  scan(): void {
    const horizonMs = this.#world.elapsedMs - WINDOW_MS;
    for (const sent of this.#sentMs.all()) {
      for (const [name, atMs] of sent) {
        if (atMs > horizonMs) break;
        sent.delete(name);
      }
    }
  }

  ended(host: SimHost): void {
    if (isOurs(host)) this.#sentMs.forget(host);
  }

  #violated(detail: string): void {
    this.#world.violated(INVARIANTS.downlink, detail);
  }
}
