import { errorText } from '../gossip/basics/error.js';
import { hashOfText } from '../gossip/basics/hash.js';
import { MAX_TASK_DETAIL_BYTES, MAX_UPDATE_BYTES } from '../gossip/basics/limits.js';
import type { Gossip } from '../gossip/gossip.js';
import { isLive } from '../gossip/peers/member.js';
import type { ClusterClock } from '../gossip/ports/cluster-clock.js';
import type { Task, TaskState, TaskStep } from '../gossip/wire/message.js';
import { updateBytes } from '../gossip/wire/update-codec.js';
import { MIGRATION } from './migration/record.js';

export type StepResult = Pick<TaskStep, 'state' | 'detail'>;

/** One step of a task. It must be idempotent, because another node may take over the task and repeat it. */
export interface RunnableStep {
  readonly name: string;
  /** If this step fails, the remaining steps don't run. */
  readonly isVital?: true;
  /** @param tell reports progress to all members. Call it at most once per second */
  run(tell: (detail: string) => void): Promise<StepResult>;
}

/** Maximum number of task outcomes to remember. */
const MAX_ENDED = 64;

const ELLIPSIS = '…';

/** Space that an update needs in addition to the task, mostly for its age. */
const SLACK_BYTES = 32;

/**
 * Runs tasks step by step and gossips every change, so that any member can report on a task or take it over. If two
 * nodes run the same task, the node with the lower id continues.
 */
export class TaskRunner {
  readonly #clock: ClusterClock;
  readonly #selfId: string;
  readonly #gossip: Pick<Gossip, 'members' | 'tasks' | 'notices'>;
  /** Ids of the tasks that this node is running. Bounded by operator requests, each of which starts one task. */
  readonly #underWay = new Set<string>();
  /** Outcomes of the most recent tasks that this node ran. Bounded by `MAX_ENDED`. */
  readonly #ended = new Map<string, Pick<Task, 'steps' | 'state'>>();

  constructor(clock: ClusterClock, selfId: string, gossip: Pick<Gossip, 'members' | 'tasks' | 'notices'>) {
    this.#clock = clock;
    this.#selfId = selfId;
    this.#gossip = gossip;
  }

  isRunning(id: string): boolean {
    return this.#underWay.has(id);
  }

  /** Starts a task, or takes it over from another node. Returns its initial state. */
  begin({ id, kind, target }: Pick<Task, 'id' | 'kind' | 'target'>, steps: readonly RunnableStep[]): Task {
    const nowMs = this.#clock.clusterMs();
    const known = this.#gossip.tasks.get(id);
    const beganMs = known?.state === 'running' ? known.beganMs : nowMs;
    const revision = (known?.revision ?? 0) + 1;
    const by = this.#selfId;
    const task: Task = { id, kind, target, by, state: 'running', steps: [], revision, beganMs, changedMs: nowMs };
    this.#gossip.notices.tell(task);
    if (!this.#underWay.has(id)) void this.#run(task, steps);
    return task;
  }

  /**
   * Publishes a task's steps and state, including for tasks that this runner doesn't drive. If the task has ended, a
   * step that is still running is marked as failed and its progress text is cleared.
   */
  note(task: Task, steps: readonly TaskStep[], state: Task['state'] = 'running'): Task {
    const known = this.#gossip.tasks.get(task.id);
    const revision = Math.max(task.revision, known?.revision ?? 0) + 1;
    // Cluster time may have jumped since the caller got its copy. Revision 0 is a new task, which may reuse an id.
    const { beganMs } = task.revision === 0 ? task : (known ?? task);
    const ended = state === 'running' ? steps : steps.map(closed);
    // A migration's `by` always identifies the target, no matter which node updates the task.
    const by = task.kind === MIGRATION ? task.by : this.#selfId;
    const noted = { ...task, by, steps: ended, state, revision, beganMs, changedMs: this.#clock.clusterMs() };
    const told = fitting(noted);
    this.#gossip.notices.tell(told);
    return told;
  }

  async #run(begun: Task, steps: readonly RunnableStep[]): Promise<void> {
    this.#underWay.add(begun.id);
    let task = begun;
    const ended: TaskStep[] = [];
    for (const step of steps) {
      if (this.#isTakenOver(task.id)) break;
      const tell = (detail: string): void => {
        task = this.note(task, [...ended, { name: step.name, state: 'running', detail }]);
      };
      tell('');
      const result = await step
        .run((detail) => {
          if (!this.#isTakenOver(task.id)) tell(detail);
        })
        .catch((error: unknown) => ({ state: 'failed', detail: errorText(error) }) as const);
      ended.push({ name: step.name, ...result });
      if (step.isVital && result.state === 'failed') break;
    }
    this.#underWay.delete(begun.id);
    if (this.#isTakenOver(task.id)) return;
    const state = outcomeOf(ended);
    this.hasEnded(task.id, { steps: ended, state });
    this.note(task, ended, state);
  }

  /** Records the outcome of a task that this node finished, possibly before a restart. */
  hasEnded(id: string, end: Pick<Task, 'steps' | 'state'>): void {
    this.#ended.set(id, end);
    const [first] = this.#ended.keys();
    if (this.#ended.size > MAX_ENDED && first !== undefined) this.#ended.delete(first);
  }

  /**
   * Publishes a task's outcome again. After this node restarts, other nodes may still list the task as running. Returns
   * false if this node has no outcome for the task.
   */
  repeatEnd(task: Task): boolean {
    const end = this.#ended.get(task.id);
    if (end !== undefined) this.note(task, end.steps, end.state);
    return end !== undefined;
  }

  /** If two nodes started the same task concurrently, the node with the lower id continues. */
  #isTakenOver(id: string): boolean {
    const by = this.#gossip.tasks.get(id)?.by ?? this.#selfId;
    const other = this.#gossip.members.get(by);
    return by < this.#selfId && other !== undefined && isLive(other);
  }
}

function closed(step: TaskStep): TaskStep {
  return step.state === 'running' ? { ...step, state: 'failed', detail: '' } : step;
}

export function outcomeOf(steps: readonly TaskStep[]): Exclude<TaskState, 'running'> {
  return steps.some(({ state }) => state === 'failed') ? 'failed' : 'done';
}

/** Truncates the step details until the task fits in one update. */
function fitting(task: Task): Task {
  let maxBytes = MAX_TASK_DETAIL_BYTES;
  let fitted = cut(task, maxBytes);
  while (maxBytes > 0 && updateBytes({ kind: 'task', task: fitted }) > MAX_UPDATE_BYTES - SLACK_BYTES) {
    maxBytes -= 20;
    fitted = cut(task, maxBytes);
  }
  return fitted;
}

function cut(task: Task, maxBytes: number): Task {
  return { ...task, steps: task.steps.map((step) => ({ ...step, detail: shortened(step.detail, maxBytes) })) };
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

/** Task ids are deterministic, so the same request sent to two nodes at once results in one task. */
export function taskIdOf(kind: string, subject: string): string {
  return `${kind}-${hashOfText(subject).toString(16).padStart(8, '0')}`;
}
