// Finds and checks the secrets that encrypt values. No error message here includes a secret.
import { readSmallFile, type SyncFiles } from '../basics/small-file.js';
import { SECRET_FILE_VARIABLE, SECRET_PREFIX, SECRET_VARIABLE } from '../contract/http-api.js';
import { BadUsage } from './errors.js';

const SECRET_BYTES = 32;
const SECRET_FORM = `${SECRET_PREFIX}[0-9a-f]{${2 * SECRET_BYTES}}`;
const SECRET = new RegExp(`^${SECRET_FORM}$`);

const HOW_TO_CREATE = 'create one with: npx repram-node secret';

/** Creates a random secret. Passphrases aren't supported, because every node could test guesses offline. */
export function createSecret(): string {
  return SECRET_PREFIX + randomHex(SECRET_BYTES);
}

export function containsSecret(text: string): boolean {
  return new RegExp(SECRET_FORM).test(text);
}

export function randomHex(bytes: number): string {
  const random = crypto.getRandomValues(new Uint8Array(bytes));
  return Array.from(random, (byte) => byte.toString(16).padStart(2, '0')).join('');
}

/** Returns the random bytes of a valid secret. */
export function secretBytes(secret: string): Uint8Array<ArrayBuffer> {
  const hex = secret.slice(SECRET_PREFIX.length);
  return Uint8Array.from({ length: SECRET_BYTES }, (_, at) => Number.parseInt(hex.slice(2 * at, 2 * at + 2), 16));
}

/**
 * Returns the secrets in the `secret` option, or none if it is `false`. A missing or empty secret is an error, so that
 * an unset variable can't turn encryption off.
 */
export function secretsIn(option: unknown): readonly string[] {
  if (option === false) return [];
  const texts: readonly unknown[] = Array.isArray(option) ? option : [option];
  if (texts.every((text) => typeof text === 'string')) return parseSecrets("option 'secret'", texts.join('\n'));
  throw new BadUsage(
    "option 'secret' must be a secret, a list of secrets, or false for no encryption; if it comes from an environment variable, check that the variable is set",
  );
}

/** Returns the secrets in `REPRAM_VALUE_SECRET` or in the file that `REPRAM_VALUE_SECRET_FILE` names, if any. */
export function secretsFrom(variable: (name: string) => string | undefined): readonly string[] {
  const text = variable(SECRET_VARIABLE);
  const path = variable(SECRET_FILE_VARIABLE);
  if (text !== undefined && path !== undefined) {
    throw new BadUsage(`set either ${SECRET_VARIABLE} or ${SECRET_FILE_VARIABLE}, not both`);
  }
  if (text !== undefined) return parseSecrets(SECRET_VARIABLE, text);
  return path === undefined ? [] : parseSecrets(`the file in ${SECRET_FILE_VARIABLE}`, readSecretFile(path));
}

/** Splits at commas and white space. Ignores comments, and the quotes that env files leave around a value. */
function parseSecrets(source: string, text: string): readonly string[] {
  const secrets = text.replace(/#.*/g, '').match(/[^\s,"']+/g) ?? [];
  if (secrets.length === 0) throw new BadUsage(`${source} contains no secret; ${HOW_TO_CREATE}`);
  const invalid = secrets.findIndex((secret) => !SECRET.test(secret));
  if (invalid < 0) return secrets;
  const place = invalid === 0 ? source : `secret ${invalid + 1} of ${source}`;
  throw new BadUsage(
    `${place} is not a valid secret: expected ${SECRET_PREFIX} and ${2 * SECRET_BYTES} lowercase hex digits; ${HOW_TO_CREATE}`,
  );
}

interface FileAccess {
  readonly process?: { getBuiltinModule?(name: 'node:fs'): SyncFiles };
}

/** Loads `node:fs` without an import, because this module also runs in browsers. */
function readSecretFile(path: string): string {
  // The path is left out of these messages, in case someone put the secret itself in this variable.
  const problem = `cannot read the file in ${SECRET_FILE_VARIABLE}`;
  const files = (globalThis as FileAccess).process?.getBuiltinModule?.('node:fs');
  if (files === undefined) throw new BadUsage(`${problem} on this platform; set ${SECRET_VARIABLE} instead`);
  let bytes: Uint8Array;
  try {
    bytes = readSmallFile(files, path.trim().replace(/^(["'])(.*)\1$/, '$2'));
  } catch (error) {
    if (error instanceof RangeError) throw new BadUsage(`${problem}: ${error.message}`);
    const { name, code = name } = error as Error & { code?: string };
    throw new BadUsage(`${problem}: ${code === 'ENOENT' ? 'no such file' : code}`);
  }
  // Windows PowerShell saves the output of a command as UTF-16.
  return new TextDecoder(bytes[0] === 0xff && bytes[1] === 0xfe ? 'utf-16le' : 'utf-8').decode(bytes);
}
