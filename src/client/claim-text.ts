// The text that a claim stores under its key. It is described in docs/reference/wire.md.

import { orElse } from '../basics/error.js';
import { fittedName } from './fitted-name.js';
import { randomHex } from './secrets.js';
import type { Entry } from './types.js';

/** How every client starts the text of a claim. */
const CLAIM_START = /^\{"holder": ?"[\da-f]{32}"/;

/** The MCP tools store hashes of the agent's lock id and session as the value. They mean nothing to a reader. */
const AGENT_MARK = /^agent [\da-f]{32}$/;

/** Any client may have written it, so only `holder` is known to be valid. */
interface ClaimText {
  /** A random id. */
  readonly holder: string;
  readonly value?: unknown;
  readonly name?: unknown;
  readonly since?: unknown;
}

/** Parses a claim. Returns `undefined` for any other value, and for one that can't be decrypted. */
export function claimIn(entry: Pick<Entry, 'text'>): ClaimText | undefined {
  const text = orElse(() => entry.text(), '');
  return CLAIM_START.test(text) ? orElse(() => JSON.parse(text), undefined) : undefined;
}

/** Returns the same claim with another holder id. */
export function withNewHolder(text: string): string {
  return text.replace(CLAIM_START, `{"holder":"${randomHex(16)}"`);
}

export function isOfAgent({ value }: ClaimText): boolean {
  const mark = Array.isArray(value) ? value[0]?.value : value;
  return typeof mark === 'string' && AGENT_MARK.test(mark);
}

export interface Holding {
  readonly holder: string | undefined;
  readonly value: unknown;
  readonly heldSince: Date | undefined;
}

/** Returns what a claim shows to other users. */
export function holdingOf(claim: ClaimText | undefined): Holding {
  const since = new Date(typeof claim?.since === 'number' ? claim.since : Number.NaN);
  return {
    holder: fittedName(claim?.name),
    value: claim && !isOfAgent(claim) ? claim.value : undefined,
    heldSince: since.getTime() >= 0 && since.getUTCFullYear() <= 9999 ? since : undefined,
  };
}

/** Formats a claim's value for display. Returns `undefined` if there is none, or if it is nested too deeply. */
export function valueText(value: unknown): string | undefined {
  return typeof value === 'string' ? value : orElse(() => JSON.stringify(value), undefined);
}
