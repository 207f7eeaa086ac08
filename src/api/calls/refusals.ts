import type { Names, Scope } from '../../config/scope.js';
import type { RefusalCode } from '../../contract/error-codes.js';
import type { Checked } from './ttls.js';

/** Ends an HTTP request that is malformed, or that names something outside its token's scope. `Router` answers it. */
export class RefusedRequest extends Error {
  readonly code: RefusalCode;

  constructor(text: string, code: RefusalCode = 'invalid_request') {
    super(text);
    this.code = code;
  }
}

/** Returns a parsed part of an HTTP request, or throws `RefusedRequest`. */
export function valid<T>(parsed: Checked<T>): T {
  if (parsed.ok) return parsed.value;
  throw new RefusedRequest(parsed.detail ?? 'Bad request', parsed.code);
}

/** Throws `RefusedRequest` unless the scope lets the call use this name. */
export function checkScope(scope: Scope, call: { readonly names: Names }, name: string): void {
  const outside = scope.whyOutside(call, name);
  if (outside !== undefined) throw new RefusedRequest(outside, 'out_of_scope');
}
