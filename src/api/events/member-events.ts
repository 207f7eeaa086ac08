import { formatHostPort } from '../../basics/address.js';
import type { OperationBook } from '../../gossip/membership/operation-book.js';
import {
  evictionCause,
  isAnotherProcess,
  type Member,
  type MemberEvent,
  type MemberEventKind,
} from '../../gossip/peers/member.js';
import { startedSlot } from '../../operations/healing/cluster-groups.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { Operation } from '../../wire/message.js';
import type { Core } from '../parts/core.js';
import type { EventMember } from './event-json.js';
import type { EventLog } from './event-log.js';
import type { NodeEventDraft } from './node-event.js';

const RESTARTED = 'restarted';

type Translation = (event: MemberEvent) => readonly NodeEventDraft[];

/** Maps each kind of member table change to its public events. Programs may compare the causes, so keep their text. */
const TRANSLATIONS: Readonly<Record<MemberEventKind, Translation>> = {
  joined: translated('joined'),
  returned: (event) =>
    (event.previous?.state === 'dead' ? translated('returned', restartCause) : translated('joined'))(event),
  restarted,
  moved: (event) => (isAnotherProcess(event) ? restarted : translated('moved', formerAddress))(event),
  suspected: translated('suspect', ({ member }) => (member.strikes > 0 ? 'a probe failed' : 'on the word of others')),
  cleared: translated('cleared'),
  refuted: translated('cleared', () => 'refuted'),
  evicted: translated('evicted', ({ member }) => evictionCause(member)),
  left: translated('left', ({ member }) => (member.saidGoodbye ? 'said goodbye' : 'its address is another node’s')),
  removed: translated('removed'),
  // These changes are not visible to clients.
  overdue: () => [],
  verified: () => [],
  spoke: () => [],
  mentioned: () => [],
  mute: () => [],
};

/** The fields with which every description of a node starts. */
export function placeOf({ id, address, enclave }: Pick<Member, 'id' | 'address' | 'enclave'>): NodePlace {
  return { id, address: address.host, http_port: address.port, enclave };
}

type NodePlace = Pick<EventMember, 'id' | 'address' | 'http_port' | 'enclave'>;

/** Converts a member to the format used in events and snapshots. */
export function eventMember(member: Member): EventMember {
  return {
    ...placeOf(member),
    ...(member.extension && { incarnation: member.extension.incarnation }),
    state: member.state,
  };
}

/** Returns the public events, if any, for a change in the member table. */
export function memberEvents(event: MemberEvent): readonly NodeEventDraft[] {
  return TRANSLATIONS[event.kind](event);
}

type MemberKind = Extract<NodeEventDraft, { readonly member: EventMember }>['kind'];

function translated(
  kind: MemberKind,
  causeOf: (event: MemberEvent) => string | undefined = () => undefined,
): Translation {
  return (event) => {
    const cause = causeOf(event);
    return [{ kind, member: eventMember(event.member), ...(cause !== undefined && { cause }) }];
  };
}

function restartCause(event: MemberEvent): string | undefined {
  return isAnotherProcess(event) ? RESTARTED : undefined;
}

function formerAddress({ previous }: MemberEvent): string | undefined {
  return previous && `was at ${formatHostPort(previous.address)}`;
}

/** A new process has replaced the member. The old process's data is gone, so we report a leave and a join. */
function restarted({ member, previous }: MemberEvent): readonly NodeEventDraft[] {
  const former: EventMember = { ...eventMember(previous ?? member), state: 'left' };
  return [
    { kind: 'left', member: former, cause: RESTARTED },
    { kind: 'joined', member: eventMember(member), cause: RESTARTED },
  ];
}

/** Subscribes to the tree, membership, recovery and operations, and emits their changes to `events`. */
export function observeCore({ clock, cluster, search, tree }: Core, events: EventLog): void {
  tree.substrate.subscribe(({ kind, child: { id, enclave }, cause }) => {
    events.emit({ kind: `child-${kind}`, child: { id, enclave }, cause });
  });
  tree.transient.subscribe((change) => {
    const { kind, cause } = change;
    const { id, address } = change.parent;
    const parent = { id, address: address.host, http_port: address.port };
    if (change.kind === 'detached') events.emit({ kind, parent, cause });
    else events.emit({ kind, parent, cause, duration_ms: Math.round(change.durationMs) });
  });
  cluster.members.subscribe((change) => {
    for (const draft of memberEvents(change)) events.emit(draft);
  });
  search.subscribe((change) => {
    if (change.kind === 'started') events.emit({ kind: 'recovery-started' });
    else events.emit({ kind: 'recovery-ended', outcome: change.outcome });
  });
  const healing = new HealingEvents(clock, cluster.operations);
  cluster.operations.changes.subscribe((operation) => {
    const draft = healing.of(operation);
    if (draft !== undefined) events.emit(draft);
  });
}

const KINDS = { running: 'healing-started', done: 'healing-done', failed: 'healing-failed' } as const;

/**
 * Turns operations that start a manager into healing events: one when the operation starts and one when it finishes.
 */
export class HealingEvents {
  readonly #clock: Pick<ClusterClock, 'monotonicMs' | 'sinceMs'>;
  readonly #operations: Pick<OperationBook, 'get'>;
  readonly #createdMs: number;
  /**
   * Ids of the operations for which `healing-started` was emitted. Bounded by the number of operations that the node
   * retains.
   */
  readonly #begun = new Set<string>();

  constructor(clock: Pick<ClusterClock, 'monotonicMs' | 'sinceMs'>, operations: Pick<OperationBook, 'get'>) {
    this.#clock = clock;
    this.#operations = operations;
    this.#createdMs = clock.monotonicMs();
  }

  /** Returns the event for a new or changed operation, or `undefined` if there is nothing to report. */
  of(operation: Operation): NodeEventDraft | undefined {
    const slot = startedSlot(operation);
    if (slot === undefined || this.#isHistory(operation) || !this.#isNews(operation)) return undefined;
    const cause = operation.steps.findLast(({ state }) => state === operation.state)?.detail;
    const manager = { group: slot.group, logical_id: slot.logicalId };
    return {
      kind: KINDS[operation.state],
      manager,
      by: operation.by,
      ...(cause && operation.state !== 'running' && { cause }),
    };
  }

  /**
   * Whether an operation change happened before this node started. A joining node receives all operations of the last
   * day, and we don't report those as new events.
   */
  #isHistory({ state, beganMs, changedMs }: Operation): boolean {
    const agoMs = this.#clock.sinceMs(state === 'running' ? beganMs : changedMs);
    return agoMs > this.#clock.monotonicMs() - this.#createdMs;
  }

  /** A running operation changes at every step, but only its start and its result are reported. */
  #isNews({ id, state }: Operation): boolean {
    if (state !== 'running') {
      this.#begun.delete(id);
      return true;
    }
    if (this.#begun.has(id)) return false;
    for (const known of this.#begun) if (this.#operations.get(known) === undefined) this.#begun.delete(known);
    this.#begun.add(id);
    return true;
  }
}
