// Sopholeth signs as we do, but under another header name, and doesn't read ours.

import { SIGNATURE_HEADER } from './authentication.js';

const SOPHOLETH_HEADER = 'x-gossip-signature';

/** Every implementation returns this text for an unsigned request. */
export const NO_SIGNATURE = 'Missing signature';

type Headers<Value = string> = Readonly<Record<string, Value>>;

export function signatureIn(headers: Headers<unknown>): string | undefined {
  const signature = headers[SIGNATURE_HEADER] ?? headers[SOPHOLETH_HEADER];
  return typeof signature === 'string' ? signature : undefined;
}

/** Repeats the signature under Sopholeth's name. Returns the same object if there is nothing to add. */
export function withBothSignatures(headers: Headers): Headers {
  const signature = headers[SIGNATURE_HEADER];
  return signature === undefined || SOPHOLETH_HEADER in headers
    ? headers
    : { ...headers, [SOPHOLETH_HEADER]: signature };
}
