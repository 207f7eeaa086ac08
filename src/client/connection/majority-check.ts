import { HEALTH_PATH } from '../../contract/http-api.js';
import type { ClientAnswer } from '../entry.js';
import { hasCode } from '../errors.js';
import { onAbort, pause } from '../time.js';
import type { Link } from './link.js';
import type { NodeRequest } from './node-request.js';
import { canShareWork } from './platform.js';

/**
 * A node takes its whole write timeout to refuse a read, which is too long for a short wait. So a read counts as failed
 * once the node has answered this many health checks instead, each after a pause, and each with the cut-off mark.
 */
const HEALTH_CHECKS = 3;
const PAUSE_MS = 500;

/** What the check needs from `Nodes`. */
interface Nodes {
  readonly urls: readonly string[];
  linkTo(url: string): Link;
  ask(request: NodeRequest, urls: readonly string[]): Promise<ClientAnswer>;
  moveToMajority(url: string, signal: AbortSignal): Promise<boolean>;
}

interface Running {
  readonly verdict: Promise<boolean>;
  readonly ended: AbortController;
  callers: number;
}

/** Finds out whether no node reaches a majority. Concurrent callers share one check, to spare a slow cluster. */
export class MajorityCheck {
  readonly #nodes: Nodes;
  #running: Running | undefined;

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
  }

  /**
   * Returns false if in doubt, and never rejects. The check stops once all its callers' signals have aborted.
   *
   * @param probe a read that needs a majority
   */
  lacksMajority(probe: NodeRequest, signal: AbortSignal): Promise<boolean> {
    if (this.#running === undefined || this.#running.ended.signal.aborted || !canShareWork())
      this.#running = this.#start(probe);
    const running = this.#running;
    running.callers++;
    return running.verdict.finally(onAbort(signal, () => --running.callers === 0 && running.ended.abort()));
  }

  #start(probe: NodeRequest): Running {
    const ended = new AbortController();
    const verdict = this.#check(probe, ended.signal)
      .catch(() => false)
      .finally(() => ended.abort());
    return { verdict, ended, callers: 0 };
  }

  async #check(probe: NodeRequest, signal: AbortSignal): Promise<boolean> {
    const nodes = this.#nodes;
    const url =
      (await this.#isMarked(nodes.urls, signal)) && nodes.urls.find((one) => nodes.linkTo(one).liveness.isCutOff);
    if (!url) return false;
    // A node that is merely stalling sets the mark too, but it can still read from a majority.
    const isRefused = nodes.ask({ ...probe, signal, isOptional: true }, [url]).then(
      () => false,
      (error: unknown) => hasCode(error, 'unavailable'),
    );
    const cannotRead = Promise.race([isRefused, this.#staysMarked(url, signal)]);
    const [hasFailed, hasMoved] = await Promise.all([cannotRead, nodes.moveToMajority(url, signal)]);
    // If an earlier search has failed, the first call only starts a new one.
    return hasFailed && !hasMoved && !(await nodes.moveToMajority(url, signal));
  }

  /** Counting answers instead of time leaves room for a slow line, and for a node that pauses. */
  async #staysMarked(url: string, signal: AbortSignal): Promise<boolean> {
    for (let count = 0; count < HEALTH_CHECKS; count++) {
      await pause(PAUSE_MS, signal);
      if (!(await this.#isMarked([url], signal))) return false;
    }
    return true;
  }

  async #isMarked(urls: readonly string[], signal: AbortSignal): Promise<boolean> {
    return (await this.#nodes.ask({ type: 'plain', method: 'GET', path: HEALTH_PATH, signal }, urls)).isCutOff === true;
  }
}
