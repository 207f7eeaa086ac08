import { isUtf8 } from 'node:buffer';
import { readFileSync } from 'node:fs';
import { orElse } from '../basics/error.js';
import type { Environment } from '../config/variables.js';
import { usageError } from './errors.js';

/**
 * Node.js replaces the bytes of an argument that aren't UTF-8 with U+FFFD, so two file names could become one key.
 *
 * @throws RepramError `BAD_USAGE` if that may have happened
 */
export function checkEncoding(args: readonly string[], env: Environment): void {
  const at = args.findIndex((word) => word.includes('\ufffd') && !isAsGiven(word, env));
  if (at < 0) return;
  const advice = 'convert it with iconv, or pass a value on stdin';
  throw usageError(`argument ${at + 1} is not valid UTF-8, or contains U+FFFD; ${advice}`);
}

/** Only Linux shows the original bytes. Under npm, they have been replaced before we start. */
function isAsGiven(word: string, env: Environment): boolean {
  const line = orElse(() => readFileSync('/proc/self/cmdline'), Buffer.alloc(0));
  return env['npm_lifecycle_event'] === undefined && isUtf8(line) && line.includes(word);
}
