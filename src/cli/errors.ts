import { callsOf, RepramError, type RepramErrorCode } from '../basics/error.js';
import { urlHint } from '../basics/notice.js';
import { printable } from '../basics/text.js';
import { BadUsage, ClientError, isLate, NotReadable, OutcomeUnknown, Refused } from '../client/errors.js';
import { codeOfStatus, type ErrorCode, isErrorCode } from '../contract/error-codes.js';
import { isUntrusted } from '../network/tls/certificate-faults.js';
import { isProxyError } from '../network/transport/proxy-error.js';
import { faultText } from '../omega/ports.js';
import { platformCode } from '../runtime/platform-code.js';
import { inSource } from '../runtime/stack.js';
import { type CliIo, say } from './io.js';

/** Exit codes. 65, 69, 75 and 78 come from sysexits.h (EX_DATAERR, EX_UNAVAILABLE, EX_TEMPFAIL, EX_CONFIG). */
export const EXIT = {
  ok: 0,
  failure: 1,
  usage: 2,
  workFailed: 3,
  refused: 4,
  noAnswer: 5,
  notReadable: 65,
  cannotBind: 69,
  noRootList: 69,
  tryAgain: 69,
  leftBehind: 75,
  badConfig: 78,
} as const;

/** Descriptions of the exit codes, for the manual page and the reference. */
export const EXIT_MEANINGS: Readonly<Record<number, string>> = {
  0: 'Success, or a graceful shutdown',
  1: 'No such key, a failed condition, or a rejected request',
  2: 'Wrong usage',
  3: 'The operation or task failed',
  4: 'The token or the admin request was rejected',
  5: "No node or no majority is available, or a write wasn't confirmed and may still take effect",
  65: "The value can't be decrypted",
  69: "The node can't start yet, the port or data directory is in use, or the only root list has expired",
  75: 'The node stopped with values that no other node is known to have, or "mcp" has lost notes',
  78: 'Invalid configuration',
  126: `"claim", "keep" or "work" can't run the command. If it runs, "claim" and "keep" pass on its exit code`,
  127: `"claim", "keep" or "work" can't find the command`,
  129: 'Killed by SIGHUP, sent twice or during startup',
  130: 'Killed by SIGINT, sent twice or during startup',
  143: 'Killed by SIGTERM, sent twice or during startup',
};

export const DASH_ADVICE = 'if an argument starts with a dash, put -- after the options and before the arguments';

const EXIT_BY_ERROR: Readonly<Record<RepramErrorCode, number>> = {
  BAD_CONFIG: EXIT.badConfig,
  BAD_USAGE: EXIT.usage,
  CANNOT_BIND: EXIT.cannotBind,
  NO_ROOT_LIST: EXIT.noRootList,
  REQUEST_FAILED: EXIT.failure,
  NOT_FOUND: EXIT.failure,
};

/** Says why the command has failed, and returns its exit code. */
export async function fail(io: CliIo, why: string): Promise<number> {
  await say(io, why);
  return EXIT.failure;
}

export function usageError(message: string): RepramError {
  return new RepramError('BAD_USAGE', message);
}

/** An error that exits with 1. `--json` prints its `code`. */
export function notFound(message: string, code?: ErrorCode): RepramError {
  return new RepramError('NOT_FOUND', message, { meta: { code } });
}

/** A node rejected an admin request. The message is ready to print, and `cause` is the request's error. */
export class AdminRefusal extends Error {}

/** Maps an error to an exit code, so that scripts can tell a missing key from an unreachable node. */
function exitCodeOf(error: unknown): number {
  if (isTransient(error)) return EXIT.noAnswer;
  if (isForbidden(error)) return EXIT.refused;
  if (error instanceof RepramError && error.meta['isTemporary'] === true) return EXIT.tryAgain;
  return error instanceof RepramError ? (EXIT_BY_ERROR[error.code] ?? EXIT.failure) : EXIT.failure;
}

/** Returns the HTTP status that caused the error, if any. */
export function statusOf(error: unknown): number | undefined {
  const status = error instanceof RepramError ? error.meta['status'] : undefined;
  return typeof status === 'number' ? status : undefined;
}

/** Whether another token may help. A node that says `not_allowed` has no tokens. */
export function wantsToken(error: unknown): boolean {
  return isForbidden(error) && !(error instanceof RepramError && error.meta['code'] === 'not_allowed');
}

/** Whether the node rejected the request's token or address. */
function isForbidden(error: unknown): boolean {
  const status = statusOf(error);
  return status === 401 || status === 403;
}

/** HTTP status for a write whose outcome is unknown. */
const UNKNOWN = 504;

/** HTTP status for full storage. */
const FULL = 507;

/** Whether the error is temporary: the node is unreachable, shutting down or overloaded. */
export function isTransient(error: unknown): error is RepramError {
  if (!(error instanceof RepramError) || error.code !== 'REQUEST_FAILED') return false;
  const status = statusOf(error);
  return status === undefined || status === 429 || (status >= 500 && status !== FULL);
}

const isSystemError = (error: unknown): error is Error => error instanceof Error && 'syscall' in error;

/** Bind errors that another port would fix, and those that another host would fix. */
const PORT_FAULTS: readonly unknown[] = ['EADDRINUSE', 'EACCES'];
const HOST_FAULTS: readonly unknown[] = ['EADDRNOTAVAIL', 'EAFNOSUPPORT', 'EINVAL', 'ENOTFOUND', 'EAI_AGAIN'];

function bindAdvice({ code, host }: RepramError['meta']): string {
  if (PORT_FAULTS.includes(code)) return ' (choose another port with --http-port, or 0 for any free port)';
  if (host === undefined || !HOST_FAULTS.includes(code)) return '';
  return ' (set --host to an address of this machine, or leave it out to listen on all addresses)';
}

/** Formats an error as one line for the user. Internal errors also get a stack trace. */
export function messageOf(error: unknown): string {
  if (error instanceof RepramError && error.code === 'REQUEST_FAILED' && statusOf(error) === undefined) {
    if (isProxyError(error.cause)) return printable(error.message);
    const isOfAnotherCa = isUntrusted(error.cause);
    const help = isOfAnotherCa
      ? 'set its CA with --ca-file or REPRAM_CA_FILE'
      : 'choose a node with --url or REPRAM_URL';
    return `${printable(error.message)} (${help})`;
  }
  // Only a node's own bind error has `port` in its metadata. Bind errors from other commands already name the flag to
  // change.
  if (error instanceof RepramError && error.code === 'CANNOT_BIND' && error.meta['port'] !== undefined) {
    return printable(error.message) + bindAdvice(error.meta);
  }
  // Node.js has no message for an exceeded disk quota.
  if (isSystemError(error) && platformCode(error) === 'EDQUOT') return faultText('EDQUOT');
  if (error instanceof RepramError || isSystemError(error)) return printable(error.message);
  if (!(error instanceof Error)) return `internal error: ${printable(String(error))}`;
  const calls = inSource(callsOf(error)).split('\n');
  return [`internal error: ${error.name}: ${error.message}`, ...calls].map(printable).join('\n');
}

/** Converts an error from the client library to a `RepramError`. */
function translated(error: unknown): unknown {
  if (!(error instanceof ClientError)) return error;
  // A proxy's 4xx and an unreadable 200 count as no answer. Otherwise they would exit like a missing key.
  const refusedWith = error instanceof Refused && isClearRefusal(error) ? error.status : undefined;
  const status = error instanceof OutcomeUnknown ? UNKNOWN : refusedWith;
  const meta = status === undefined ? {} : { status };
  return new RepramError(error instanceof BadUsage ? 'BAD_USAGE' : 'REQUEST_FAILED', error.message, {
    meta,
    cause: error.cause,
  });
}

function isClearRefusal({ isFromNode, status }: Refused): boolean {
  const isOverloaded = status === 429 || status >= 500;
  return isOverloaded || (isFromNode && status !== 200);
}

/** The errors in which a node may advise a command. */
const ADVISING: readonly (ErrorCode | undefined)[] = ['blocked', 'unavailable', 'outcome_unknown'];

/** For an error code, the commands with a flag that accepts a weaker result, and what to say about that flag. */
const FLAG_ADVICE: Readonly<Partial<Record<ErrorCode, readonly [commands: readonly string[], advice: string]>>> = {
  unavailable: [
    ['get', 'exists', 'wait', 'ls', 'locks', 'du', 'export'],
    "to read one node's own copy, which may be outdated, pass --consistency one",
  ],
  ttl_too_long: [
    ['put', 'keep', 'increment', 'queue', 'import'],
    'to let the node shorten the TTL, pass --no-exact-ttl',
  ],
};

/** Prints an error and returns its exit code. Doesn't wait for the output to be flushed. */
export function reportError(io: CliIo, thrown: unknown, isJson = false, url?: string, command = ''): number {
  const exitCode = reportText(io, thrown, url);
  const code = requestCodeOf(thrown);
  const [commands, advice] = (code && FLAG_ADVICE[code]) ?? [];
  if (advice !== undefined && commands?.includes(command)) void say(io, advice);
  if (isJson && code !== undefined) void io.stderr.write(`${JSON.stringify({ code })}\n`);
  return exitCode;
}

function reportText(io: CliIo, thrown: unknown, url: string | undefined): number {
  if (thrown instanceof NotReadable) {
    void say(io, printable(thrown.message));
    return EXIT.notReadable;
  }
  if (thrown instanceof AdminRefusal) {
    void say(io, thrown.message);
    return EXIT.refused;
  }
  const error = translated(thrown);
  // Errors from the client library already include this hint.
  const needsHelp = wantsToken(error) && error === thrown;
  const hint = ADVISING.includes(requestCodeOf(thrown)) ? urlHint(url) : '';
  void say(io, messageOf(error) + (needsHelp ? ' (set the token in REPRAM_CLIENT_TOKEN)' : hint));
  return isLate(thrown) ? EXIT.noAnswer : exitCodeOf(error);
}

/** Returns the error code of a failed request, or `undefined` for any other error. */
function requestCodeOf(error: unknown): ErrorCode | undefined {
  if (error instanceof AdminRefusal) return requestCodeOf(error.cause);
  if (error instanceof ClientError) return error.code;
  if (!(error instanceof RepramError)) return undefined;
  const { code } = error.meta;
  const status = statusOf(error);
  if (isErrorCode(code)) return code;
  if (error.code !== 'REQUEST_FAILED') return undefined;
  return status === undefined ? 'not_reachable' : codeOfStatus(status);
}
