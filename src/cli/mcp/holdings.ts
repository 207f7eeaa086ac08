import { later, unlessAborted } from '../../client/time.js';
import type { ToolAnswer } from '../../mcp/tool.js';
import type { Runner, ToolCall } from '../../mcp/tool-call.js';
import { TOOLS } from '../../mcp/tools.js';

/** MCP clients kill a server that takes more than about four seconds to exit. */
const RELEASE_MS = 2000;

/** A lock or a task, as the call that gives it back. */
interface Holding extends Pick<ToolCall, 'args' | 'context'> {
  readonly name: 'repram_unlock' | 'repram_finish_task';
}

const TRACKED = /^repram_(lock|renew_lock|unlock|take_task|renew_task|finish_task)$/;

const subjectOf = ({ args }: Pick<ToolCall, 'args'>): unknown => args['key'] ?? args['lease_id'];

/** Remembers the locks and tasks that this process has taken or renewed, for `mcp --release-on-exit`. */
export class Holdings {
  readonly #run: Runner;
  /** An entry ends with its lock or lease, so the cluster's storage bounds this table. */
  readonly #held = new Map<string, { readonly holding: Holding; cancelExpiry(): void }>();
  /** The running calls that may change `#held`, with their subjects. */
  readonly #changing = new Map<Promise<ToolAnswer>, unknown>();

  constructor(run: Runner) {
    this.#run = run;
  }

  readonly run: Runner = (given) => {
    if (!TRACKED.test(given.name)) return this.#run(given);
    const call = { ...given, context: { lock: {}, ...given.context } };
    const running: Promise<ToolAnswer> = this.#run(call)
      .then((answer) => this.#record(call, answer))
      .finally(() => this.#changing.delete(running));
    this.#changing.set(running, subjectOf(call));
    return running;
  };

  #record({ name, args, context }: ToolCall, answer: ToolAnswer): ToolAnswer {
    if (typeof answer === 'string') return answer;
    const { key, lock_id, queue, id, lease_id, locked, ttl_seconds, lease_seconds } = { ...args, ...answer };
    // The id of a waiter differs from the holder's, and must not replace it.
    if (locked === false) return answer;
    const holding: Holding = name.endsWith('lock')
      ? { name: 'repram_unlock', args: { key, lock_id }, context }
      : { name: 'repram_finish_task', args: { queue, id, lease_id, postpone: true }, context };
    const entry = JSON.stringify(holding.args);
    this.#held.get(entry)?.cancelExpiry();
    this.#held.delete(entry);
    if (name === holding.name || answer['renewed'] === false) return answer;
    const leftMs = Number(ttl_seconds ?? lease_seconds) * 1000;
    this.#held.set(entry, { holding, cancelExpiry: later(leftMs, () => this.#held.delete(entry)) });
    return answer;
  }

  /** Call this once no new calls start. Returns how many locks and tasks may still be held. */
  async release(): Promise<number> {
    const signal = AbortSignal.timeout(RELEASE_MS);
    const giveBack = async ({ name, args, context }: Holding): Promise<unknown> => {
      const tool = TOOLS[name] as ToolCall['tool'];
      return this.run({ name, tool, args: tool.check(args), context: { ...context, signal } });
    };
    const tried = new Set<Holding>();
    const giveBackAll = (except: readonly unknown[]): Promise<unknown> => {
      const due = [...this.#held.values()]
        .map(({ holding }) => holding)
        .filter((holding) => !tried.has(holding) && !except.includes(subjectOf(holding)));
      for (const holding of due) tried.add(holding);
      return Promise.allSettled(due.map(giveBack));
    };
    // A task that is being finished must not go back to its queue, and a call that waits may still get something.
    // Everything else goes first, because some apps kill us after half a second.
    const rest = Promise.allSettled(this.#changing.keys()).then(() => giveBackAll([]));
    const releasing = Promise.all([giveBackAll([...this.#changing.values()]), rest]);
    await unlessAborted(releasing, signal).catch(() => undefined);
    return this.#held.size;
  }
}
