import type { NodeRequest } from './connection/node-request.js';
import type { Nodes } from './connection/nodes.js';
import { Busy, OutcomeUnknown } from './errors.js';
import { later, within } from './time.js';
import { ROUND_MS } from './waiting.js';

interface Overrun<Signal> {
  /** May be `Infinity`. */
  readonly waitMs: number;
  readonly signal: Signal;
  /** A read that needs a majority, and that the caller's token allows. */
  readonly probe: NodeRequest;
  /** Set for a change, to say what may have happened. */
  readonly doubt?: string;
}

/** The pause between checks. It adds to how late a wait can end. */
const RECHECK_MS = 250;

const NO_MAJORITY = 'the wait is over, and no majority of the voters is answering';

/** A shared abort reason. It stops a check that is still running when its call ends. */
const ENDED = new Error('the call has ended');

/**
 * Runs a waiting call, and aborts it once it has overrun its wait and no node reaches a majority. Time alone would be no
 * proof: a slow cluster or a failover can delay a request for seconds.
 */
export function whileMajority<T, Signal extends AbortSignal | undefined>(
  nodes: Nodes,
  { waitMs, signal, probe, doubt }: Overrun<Signal>,
  call: (signal: Signal | AbortSignal) => Promise<T>,
): Promise<T> {
  if (waitMs === 0 || !Number.isFinite(waitMs)) return call(signal);
  return within(Number.POSITIVE_INFINITY, signal, (limited, abort) => {
    const check = async (): Promise<void> => {
      if (await nodes.majorityCheck.lacksMajority(probe, limited)) abort(gaveUp(doubt));
      if (!limited.aborted) cancel = later(RECHECK_MS, check);
    };
    let cancel = later(waitMs + ROUND_MS, check);
    return call(limited).finally(() => {
      cancel();
      abort(ENDED);
    });
  });
}

function gaveUp(doubt: string | undefined): Error {
  return doubt ? new OutcomeUnknown(`${doubt}: ${NO_MAJORITY}`) : new Busy(NO_MAJORITY, 503, ROUND_MS, 'unavailable');
}
