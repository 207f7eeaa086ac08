/** The codes of all errors that this project throws itself. */
export type RepramErrorCode =
  | 'BAD_CONFIG'
  | 'BAD_USAGE'
  | 'CANNOT_BIND'
  | 'NO_ROOT_LIST'
  | 'REQUEST_FAILED'
  | 'NOT_FOUND';

/** An error with a stable code, metadata and an optional cause. Match on the code, because the message may change. */
export class RepramError extends Error {
  readonly code: RepramErrorCode;
  readonly meta: Readonly<Record<string, unknown>>;

  constructor(
    code: RepramErrorCode,
    message: string,
    details: { readonly meta?: Readonly<Record<string, unknown>>; readonly cause?: unknown } = {},
  ) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.name = 'RepramError';
    this.code = code;
    this.meta = details.meta ?? {};
  }
}

/** Returns `fallback` if `read` throws. */
export function orElse<T>(read: () => T, fallback: T): T {
  try {
    return read();
  } catch {
    return fallback;
  }
}

/** Returns the message of any thrown value. */
export function errorText(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/**
 * Returns the stack frames of an error, one per line. Omits the message, which may contain lines that look like frames.
 */
export function callsOf({ message, stack = '' }: Error): string {
  const says = stack.indexOf(message);
  const end = stack.indexOf('\n', says < 0 ? 0 : says + message.length);
  return end < 0 ? '' : stack.slice(end + 1);
}

/** Returns the log fields for an unexpected error: its message and stack trace. */
export function faultOf(error: unknown): { readonly reason: string; readonly stack?: string } {
  return { reason: errorText(error), ...(error instanceof Error && { stack: callsOf(error) }) };
}
