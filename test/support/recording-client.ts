import type { NodeProcess } from '../../scripts/lib/node-process.js';
import type { WriteOutcome } from './history/operation.js';
import type { HistoryRecorder } from './history/recorder.js';

/** Counts each node's restarts, so that an answer can be attributed to one process. */
export class ProcessStarts {
  readonly #counts = new Map<string, number>();

  /** Call this after the node's process has exited and before the next one starts. */
  ended(node: NodeProcess): void {
    this.#counts.set(node.id, (this.#counts.get(node.id) ?? 1) + 1);
  }

  current(node: NodeProcess): string {
    return String(this.#counts.get(node.id) ?? 1);
  }
}

/** Any other status leaves it unknown whether the write happened. */
const OUTCOMES: Readonly<Record<number, Exclude<WriteOutcome, 'unknown'>>> = {
  201: 'quorum',
  202: 'pending',
  429: 'refused',
  503: 'refused',
  507: 'refused',
};

/** Reads and writes over HTTP and records the answers in a history. Tolerates nodes that don't answer. */
export class RecordingClient {
  readonly #recorder: HistoryRecorder;
  readonly #starts: ProcessStarts;

  constructor(recorder: HistoryRecorder, starts: ProcessStarts) {
    this.#recorder = recorder;
    this.#starts = starts;
  }

  async write(node: NodeProcess, key: string, value: string, ttlSeconds: number): Promise<void> {
    const instance = this.#starts.current(node);
    const write = this.#recorder.beginWrite({ node: node.id, instance, key, value, ttlSeconds });
    const status = await node.put(key, value, ttlSeconds).catch(() => undefined);
    const outcome = status === undefined ? undefined : OUTCOMES[status];
    if (outcome === undefined) return;
    write.end(outcome, { instance: this.#starts.current(node) === instance ? instance : undefined });
  }

  /** Returns undefined if the key is missing or the node doesn't answer. */
  async read(node: NodeProcess, key: string): Promise<string | undefined> {
    const instance = this.#starts.current(node);
    const read = this.#recorder.beginRead({ node: node.id, instance, key });
    const answer = await node.request(`/v1/data/${encodeURIComponent(key)}`).catch(() => undefined);
    if (answer === undefined || (answer.status !== 200 && answer.status !== 404)) return undefined;
    const value = answer.status === 200 ? answer.text : undefined;
    if (this.#starts.current(node) === instance) read.end(value);
    return value;
  }
}
