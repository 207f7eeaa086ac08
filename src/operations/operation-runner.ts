import { dropOldest } from '../basics/bounded.js';
import { errorText } from '../basics/error.js';
import { hashOfText } from '../basics/hash.js';
import { MAX_OPERATION_DETAIL_BYTES, MAX_UPDATE_BYTES } from '../basics/limits.js';
import { isLive } from '../gossip/peers/member.js';
import type { ClusterClock } from '../ports/cluster-clock.js';
import type { Operation, OperationState, OperationStep } from '../wire/message.js';
import { updateBytes } from '../wire/update-codec.js';
import type { ClusterForOperations } from './cluster-for-operations.js';
import { MIGRATION } from './migration/record.js';

type Subject = Pick<Operation, 'id' | 'kind' | 'target'>;
type ClusterForRunner = Pick<ClusterForOperations, 'members' | 'operations' | 'notices'>;

export type StepResult = Pick<OperationStep, 'state' | 'detail'>;

/** One step of an operation. It must be idempotent, because another node may take over the operation and repeat it. */
export interface RunnableStep {
  readonly name: string;
  /** If this step fails, the remaining steps don't run. */
  readonly isVital?: true;
  /** @param tell reports progress to all members. Call it at most once per second */
  run(tell: (detail: string) => void): Promise<StepResult>;
}

/** Maximum number of operation outcomes to remember. */
const MAX_ENDED = 64;

const ELLIPSIS = '…';

/** Space that an update needs in addition to the operation, mostly for its age. */
const SLACK_BYTES = 32;

/**
 * Runs operations step by step and gossips every change, so that any member can report on an operation or take it over.
 * If two nodes run the same operation, the node with the lower id continues.
 */
export class OperationRunner {
  readonly #clock: ClusterClock;
  readonly #selfId: string;
  readonly #cluster: ClusterForRunner;
  /**
   * Ids of the operations that this node is running. Bounded by operator requests, each of which starts one operation.
   */
  readonly #underWay = new Set<string>();
  /** Outcomes of the most recent operations that this node ran. Bounded by `MAX_ENDED`. */
  readonly #ended = new Map<string, Pick<Operation, 'steps' | 'state'>>();

  constructor(clock: ClusterClock, selfId: string, cluster: ClusterForRunner) {
    this.#clock = clock;
    this.#selfId = selfId;
    this.#cluster = cluster;
  }

  isRunning(id: string): boolean {
    return this.#underWay.has(id);
  }

  /** Returns a new operation without steps. Nothing is published until it is passed to `note`. */
  blank({ id, kind, target }: Subject, by: string = this.#selfId): Operation {
    const nowMs = this.#clock.clusterMs();
    return { id, kind, target, by, state: 'running', steps: [], revision: 0, beganMs: nowMs, changedMs: nowMs };
  }

  /** Starts an operation, or takes it over from another node. Returns its initial state. */
  begin(subject: Subject, steps: readonly RunnableStep[]): Operation {
    const known = this.#cluster.operations.get(subject.id);
    const blank = this.blank(subject);
    const { beganMs } = known?.state === 'running' ? known : blank;
    const operation = { ...blank, revision: (known?.revision ?? 0) + 1, beganMs };
    this.#cluster.notices.tell(operation);
    if (!this.#underWay.has(subject.id)) void this.#run(operation, steps);
    return operation;
  }

  /**
   * Publishes an operation's steps and state, including for operations that this runner doesn't drive. If the operation
   * has ended, a step that is still running is marked as failed and its progress text is cleared.
   */
  note(operation: Operation, steps: readonly OperationStep[], state: Operation['state'] = 'running'): Operation {
    const known = this.#cluster.operations.get(operation.id);
    const revision = Math.max(operation.revision, known?.revision ?? 0) + 1;
    // Cluster time may have jumped since the caller got its copy. Revision 0 is a new operation, which may reuse an id.
    const { beganMs } = operation.revision === 0 ? operation : (known ?? operation);
    const ended = state === 'running' ? steps : steps.map(closed);
    // A migration's `by` always identifies the target, no matter which node updates the operation.
    const by = operation.kind === MIGRATION ? operation.by : this.#selfId;
    const noted = { ...operation, by, steps: ended, state, revision, beganMs, changedMs: this.#clock.clusterMs() };
    const told = fitting(noted);
    this.#cluster.notices.tell(told);
    return told;
  }

  async #run(begun: Operation, steps: readonly RunnableStep[]): Promise<void> {
    this.#underWay.add(begun.id);
    let operation = begun;
    const ended: OperationStep[] = [];
    for (const step of steps) {
      if (this.#isTakenOver(operation.id)) break;
      const tell = (detail: string): void => {
        operation = this.note(operation, [...ended, { name: step.name, state: 'running', detail }]);
      };
      tell('');
      const result = await step
        .run((detail) => {
          if (!this.#isTakenOver(operation.id)) tell(detail);
        })
        .catch((error: unknown) => ({ state: 'failed', detail: errorText(error) }) as const);
      ended.push({ name: step.name, ...result });
      if (step.isVital && result.state === 'failed') break;
    }
    this.#underWay.delete(begun.id);
    if (this.#isTakenOver(operation.id)) return;
    const state = outcomeOf(ended);
    this.hasEnded(operation.id, { steps: ended, state });
    this.note(operation, ended, state);
  }

  /** Records the outcome of an operation that this node finished, possibly before a restart. */
  hasEnded(id: string, end: Pick<Operation, 'steps' | 'state'>): void {
    this.#ended.set(id, end);
    dropOldest(this.#ended, MAX_ENDED);
  }

  /**
   * Publishes an operation's outcome again. After this node restarts, other nodes may still list the operation as
   * running. Returns false if this node has no outcome for the operation.
   */
  repeatEnd(operation: Operation): boolean {
    const end = this.#ended.get(operation.id);
    if (end !== undefined) this.note(operation, end.steps, end.state);
    return end !== undefined;
  }

  /** If two nodes started the same operation concurrently, the node with the lower id continues. */
  #isTakenOver(id: string): boolean {
    const by = this.#cluster.operations.get(id)?.by ?? this.#selfId;
    const other = this.#cluster.members.get(by);
    return by < this.#selfId && other !== undefined && isLive(other);
  }
}

function closed(step: OperationStep): OperationStep {
  return step.state === 'running' ? { ...step, state: 'failed', detail: '' } : step;
}

export function outcomeOf(steps: readonly OperationStep[]): Exclude<OperationState, 'running'> {
  return steps.some(({ state }) => state === 'failed') ? 'failed' : 'done';
}

/** Truncates the step details until the operation fits in one update. */
function fitting(operation: Operation): Operation {
  let maxBytes = MAX_OPERATION_DETAIL_BYTES;
  let fitted = cut(operation, maxBytes);
  while (maxBytes > 0 && updateBytes({ kind: 'task', operation: fitted, ageMs: 0 }) > MAX_UPDATE_BYTES - SLACK_BYTES) {
    maxBytes -= 20;
    fitted = cut(operation, maxBytes);
  }
  return fitted;
}

function cut(operation: Operation, maxBytes: number): Operation {
  return {
    ...operation,
    steps: operation.steps.map((step) => ({ ...step, detail: shortened(step.detail, maxBytes) })),
  };
}

/** Joins the text into one line and truncates it at a character boundary. */
function shortened(text: string, maxBytes: number): string {
  const line = text.replace(/\p{Cc}+/gu, ' ');
  const bytes = Buffer.from(line);
  if (bytes.byteLength <= maxBytes) return line;
  const room = maxBytes - Buffer.byteLength(ELLIPSIS);
  return room <= 0
    ? ''
    : bytes
        .subarray(0, room)
        .toString()
        .replace(/\ufffd$/, '') + ELLIPSIS;
}

/** Operation ids are deterministic, so the same request sent to two nodes at once results in one operation. */
export function operationIdOf(kind: string, subject: string): string {
  return `${kind}-${hashOfText(subject).toString(16).padStart(8, '0')}`;
}
