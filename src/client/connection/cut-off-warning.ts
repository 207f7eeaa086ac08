import { HEALTH_PATH } from '../../contract/http-api.js';
import { isQuorumRead, type NodeRequest } from './node-request.js';

/** The least time between two warnings. */
const REST_MS = 60_000;

/** Warns about reads from a node that is cut off, because their results can't show it: a missing key is `undefined`. */
export class CutOffWarning {
  warn: (message: string) => void;
  #warnedMs = Number.NEGATIVE_INFINITY;

  constructor(warn: (message: string) => void) {
    this.warn = warn;
  }

  /** Call it if the caller gets a marked answer, and no node is better. */
  answered(url: string, request: NodeRequest): void {
    if (!readsOneCopy(request) || performance.now() - this.#warnedMs < REST_MS) return;
    this.#warnedMs = performance.now();
    this.warn(`${url} is cut off from its cluster or stalling, so it may return old values and miss keys`);
  }
}

function readsOneCopy(request: NodeRequest): boolean {
  if (request.type === 'plain') return request.path !== HEALTH_PATH;
  return request.type === 'read' && !isQuorumRead(request);
}
