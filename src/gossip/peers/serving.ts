import type { HostPort } from '../basics/address.js';
import { EventQueue } from '../ports/event-queue.js';
import type { Log } from '../ports/ports.js';
import type { Tombstone } from '../wire/message.js';

/**
 * - `serving`: the node answers clients.
 * - `moved`: another node has replaced it, and clients are redirected there.
 * - `removed`: an operator removed it from the cluster.
 * - `draining`: it is shutting down.
 * - `moved-draining`: it is shutting down after a migration, and still redirects clients.
 */
export const SERVING_STATES = ['serving', 'moved', 'removed', 'draining', 'moved-draining'] as const;
export type ServingState = (typeof SERVING_STATES)[number];

export const SERVING_EVENTS = ['move', 'remove', 'drain'] as const;
export type ServingEvent = (typeof SERVING_EVENTS)[number];

/** Why clients have to use another node. */
export type ServingRefusal = 'moved' | 'removed' | 'draining';

interface ServingRules {
  readonly refusal?: ServingRefusal;
  readonly isDraining?: true;
  /** Events that aren't listed leave the state unchanged. */
  readonly next: Readonly<Partial<Record<ServingEvent, ServingState>>>;
}

/**
 * The state transitions. A migrated node keeps redirecting clients after later events, because a redirect is more
 * useful than a 503. No event leads back to `serving`.
 */
const TABLE: Readonly<Record<ServingState, ServingRules>> = {
  serving: { next: { move: 'moved', remove: 'removed', drain: 'draining' } },
  moved: { refusal: 'moved', next: { drain: 'moved-draining' } },
  removed: { refusal: 'removed', next: { move: 'moved', drain: 'draining' } },
  draining: { refusal: 'draining', isDraining: true, next: { move: 'moved-draining' } },
  'moved-draining': { refusal: 'moved', isDraining: true, next: {} },
};

export function servingTransition(state: ServingState, event: ServingEvent): ServingState {
  return TABLE[state].next[event] ?? state;
}

/**
 * Decides whether this node serves clients. Shutdown, migration and removal report their events to this class, and
 * routes, sessions and operations query it.
 */
export class Serving {
  /** Fires once, when an operator has removed this node. */
  readonly removals: EventQueue<Tombstone>;
  #state: ServingState = 'serving';
  #successor: HostPort | undefined;
  #removal: Tombstone | undefined;

  constructor(log: Log) {
    this.removals = new EventQueue(log, 'own removal');
  }

  /** `undefined` while the node serves clients. */
  get refusal(): ServingRefusal | undefined {
    return TABLE[this.#state].refusal;
  }

  get isDraining(): boolean {
    return TABLE[this.#state].isDraining === true;
  }

  /** The node that has replaced this one. */
  get successor(): HostPort | undefined {
    return this.#successor;
  }

  /** The tombstone for this node, if it was removed. Remains set during shutdown. */
  get removal(): Tombstone | undefined {
    return this.#removal;
  }

  drain(): void {
    this.#handle('drain');
  }

  moved(successor: HostPort): void {
    this.#successor = successor;
    this.#handle('move');
  }

  removed(tombstone: Tombstone): void {
    if (this.#removal !== undefined) return;
    this.#removal = tombstone;
    this.#handle('remove');
    this.removals.add(tombstone);
  }

  #handle(event: ServingEvent): void {
    this.#state = servingTransition(this.#state, event);
  }
}
