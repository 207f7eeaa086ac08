// A script's `put "$KEY" "$VALUE"` must not succeed at something else if the key or value looks like an option.

import { existsSync } from 'node:fs';
import type { Command, Option } from 'commander';
import type { RepramError } from '../basics/error.js';
import { withoutSecrets } from '../contract/http-api.js';
import { quoted } from '../runtime/text.js';
import { DASH_ADVICE, usageError } from './errors.js';
import { CliOption, commandNamed } from './help/help.js';

/** Commander takes these as arguments. */
const NEGATIVE_NUMBER = /^-(\d+|\d*\.\d+)(e[+-]?\d+)?$/;
/** May be a misspelled option, for which Commander suggests the right one. */
const LONG_FLAG = /^--[a-z][a-z\d-]*$/;
/** Shows enough to recognize a value, which may be a private key. */
const SHOWN_CHARS = 24;

const isDashed = (word: string): boolean => /^-./s.test(word) && !NEGATIVE_NUMBER.test(word);

/** A word that Commander reads as an option. */
interface Flag {
  readonly word: string;
  /** In a group such as `-yp`, the first flag that takes a value or is unknown, or else the last. */
  readonly name: string;
  readonly option: Option | undefined;
  /** A value in the same word, as in `-t5m` or `--ttl=5m`. */
  readonly attached: string | undefined;
}

function flagIn(command: Command, word: string, rest: string = word): Flag {
  const isLong = rest.startsWith('--');
  const name = isLong ? rest.replace(/=.*/s, '') : rest.slice(0, 2);
  const option = command.options.find(({ short, long }) => name === short || name === long);
  const attached = rest === name ? undefined : rest.slice(name.length + (isLong ? 1 : 0));
  if (!isLong && attached !== undefined && option?.isBoolean()) return flagIn(command, word, `-${attached}`);
  return { word, name, option, attached };
}

interface Line {
  readonly command: Command;
  /** The words after the command's name. */
  readonly own: readonly string[];
  readonly flags: readonly Flag[];
  readonly operands: readonly string[];
}

/** Splits the words as Commander will, but without side effects. */
function lineOf(command: Command, own: readonly string[]): Line {
  const subcommand = commandNamed(command, own[0]);
  if (subcommand !== undefined) return lineOf(subcommand, own.slice(1));
  const flags: Flag[] = [];
  const operands: string[] = [];
  const rest: string[] = [...own];
  for (let word = rest.shift(); word !== undefined && word !== '--'; word = rest.shift()) {
    if (!isDashed(word)) {
      operands.push(word);
      continue;
    }
    const flag = flagIn(command, word);
    flags.push(flag);
    if (flag.attached !== undefined) continue;
    if (flag.option?.required || (flag.option?.optional && !isDashed(rest[0] ?? ''))) rest.shift();
  }
  return { command, own, flags, operands: [...operands, ...rest] };
}

/** `rm -prod` would delete the prefix `rod`, and `export -foo` would write the file `oo`. */
function isUnclear({ word, option, attached }: Flag): boolean {
  if (option === undefined) return word !== '-h' && !LONG_FLAG.test(word);
  // A key is unlikely to pass for a duration, a number or an existing file.
  if (attached === undefined || word.startsWith('--') || option.parseArg !== undefined) return false;
  const takesFile = option instanceof CliOption && option.completion === 'file';
  return !(takesFile && (attached === '-' || existsSync(attached)));
}

function refusal(problem: string): RepramError {
  return usageError(`${problem}; ${DASH_ADVICE}`);
}

function refuseUnclearWords({ own, flags, operands }: Line): void {
  // In `put KEY --`, the dashes are probably the value.
  if (own.length > 1 && own.indexOf('--') === own.length - 1 && own.at(-2) === operands.at(-1))
    throw refusal('missing argument after --');
  const flag = flags.find(isUnclear);
  if (flag === undefined) return;
  const shown = quoted(withoutSecrets(flag.word), SHOWN_CHARS);
  if (flag.option === undefined) throw refusal(`unknown option ${shown}`);
  throw refusal(`cannot tell if ${shown} is the option ${flag.name}; if so, put a space before its value`);
}

/**
 * Checks the words that Commander would read as options, although the command has room for another argument.
 *
 * @returns advice if there are such words. Print it and fail if Commander rejects the line or shows the help.
 * @throws RepramError `BAD_USAGE` if a word is more likely an argument than an option
 */
export function checkDashedWords(program: Command, words: readonly string[]): string | undefined {
  const line = lineOf(program, words);
  const { command, own, flags, operands } = line;
  if (own.length === 1 && (own[0] === '-h' || own[0] === '--help')) return undefined;
  // Of all options with an optional value, only `watch --keys` takes a key.
  if (command.name() === 'watch' && own.some((word, at) => own[at - 1] === '--keys' && isDashed(word)))
    return 'if the prefix starts with a dash, write --keys=PREFIX';
  const slots = command.registeredArguments;
  if (slots.length === 0 || slots[0]?.argChoices !== undefined) return undefined;
  const hasRoom = operands.length < slots.length || slots.at(-1)?.variadic;
  if (!hasRoom) return operands.slice(slots.length).some(isDashed) ? DASH_ADVICE : undefined;
  refuseUnclearWords(line);
  return flags.length > 0 ? DASH_ADVICE : undefined;
}

/** `status --version` prints the version, but `get --version` may name a key. */
export function asksForVersion(program: Command, words: readonly string[]): boolean {
  const { command, flags } = lineOf(program, words);
  return command.registeredArguments.length === 0 && flags.some(({ word }) => word === '-V' || word === '--version');
}
