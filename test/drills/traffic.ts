import { concurrently } from '../../scripts/lib/concurrently.js';
import { checkHistory } from '../support/history/checker.js';
import type { WriteOutcome } from '../support/history/operation.js';
import { HistoryRecorder } from '../support/history/recorder.js';
import { reportViolations } from '../support/history/report.js';
import { atRate } from './load.js';
import type { DrillNode } from './nodes.js';

/** The number of keys that the traffic cycles through. */
const KEYS = 500;
const VALUE_BYTES = 1024;
const TTL_SECONDS = 3600;
/** Concurrent reads in the final check. */
const READERS = 16;
const INSTANCE = '1';
const WRITE_MS = 30_000;

const OUTCOMES: Readonly<Record<number, Exclude<WriteOutcome, 'unknown'>>> = {
  201: 'quorum',
  202: 'pending',
  307: 'refused',
  429: 'refused',
  503: 'refused',
  507: 'refused',
};

/**
 * Sends writes and reads at a fixed rate, round-robin across the nodes, and records the responses for the history
 * checker. Starts on construction. Follows redirects, and retries an unanswered write on another node.
 */
export class CheckedTraffic {
  readonly end: () => Promise<void>;
  /** Write counts by response status. Status 0 means no response. */
  readonly answers = new Map<number, number>();
  /** Records every operation, so its memory use grows throughout the run. */
  readonly #recorder = new HistoryRecorder(Date.now);
  readonly #nodes: readonly DrillNode[];
  #count = 0;

  /** @param nodes all nodes that may receive requests. Those that have exited are skipped */
  constructor(nodes: readonly DrillNode[], perSecond: number) {
    this.#nodes = nodes;
    this.end = atRate(perSecond, async () => {
      const count = ++this.#count;
      const { running } = this;
      const writer = running[count % running.length];
      const reader = running[(count + 1) % running.length];
      const key = (number: number): string => `checked-${number % KEYS}`;
      if (writer === undefined || reader === undefined) return;
      await Promise.all([this.#write(writer, key(count), `${count} `), this.#read(reader, key(count * 7))]);
    });
  }

  get running(): readonly DrillNode[] {
    return this.#nodes.filter((node) => !node.hasExited);
  }

  /**
   * Call after `end`. Reads every key on these nodes, and returns a report of all violations in the run, or '' if there
   * were none.
   */
  async verdict(nodes: readonly DrillNode[]): Promise<string> {
    const sinceMs = Date.now();
    await concurrently(KEYS * nodes.length, READERS, async (index) => {
      const node = nodes[index % nodes.length];
      if (node !== undefined) await this.#read(node, `checked-${Math.floor(index / nodes.length)}`);
    });
    const complete = { nodes: nodes.map(({ id }) => id), sinceMs };
    return reportViolations(checkHistory(this.#recorder.operations, { complete }));
  }

  async #write(node: DrillNode, key: string, value: string): Promise<void> {
    const padded = value.padEnd(VALUE_BYTES, 'x');
    const write = { node: node.id, instance: INSTANCE, key, value: padded, ttlSeconds: TTL_SECONDS };
    const open = this.#recorder.beginWrite(write);
    const path = `/v1/data/${key}?ttl=${TTL_SECONDS}`;
    const answer = await ask(node, path, { method: 'PUT', body: padded, signal: AbortSignal.timeout(WRITE_MS) });
    const status = answer?.status ?? 0;
    this.answers.set(status, (this.answers.get(status) ?? 0) + 1);
    const outcome = OUTCOMES[status];
    if (outcome !== undefined) open.end(outcome);
    const next = answer === undefined ? this.running.find((other) => other !== node) : this.#sentTo(answer);
    if (next !== undefined) await this.#write(next, key, `${value}again `);
  }

  async #read(node: DrillNode, key: string): Promise<void> {
    const open = this.#recorder.beginRead({ node: node.id, instance: INSTANCE, key });
    const answer = await ask(node, `/v1/data/${key}`);
    if (answer === undefined) return;
    const next = this.#sentTo(answer);
    if (next !== undefined) return this.#read(next, key);
    if (answer.status === 200) open.end(answer.text);
    if (answer.status === 404) open.end(undefined);
  }

  /** Returns the target of a redirect, or `undefined` if the response isn't one. */
  #sentTo({ status, headers }: TrafficAnswer): DrillNode | undefined {
    const to = headers.get('location') ?? '';
    return status === 307 ? this.#nodes.find(({ url }) => to.startsWith(url)) : undefined;
  }
}

type TrafficAnswer = Awaited<ReturnType<DrillNode['request']>>;

/** Returns `undefined` if there was no response. */
function ask(node: DrillNode, path: string, init: RequestInit = {}): Promise<TrafficAnswer | undefined> {
  return node.request(path, { ...init, redirect: 'manual' }).catch(() => undefined);
}
