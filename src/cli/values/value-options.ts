import { type Command, InvalidArgumentError, Option } from 'commander';
import { MAX_WIRE_TTL_S } from '../../basics/limits.js';
import { fittedName, MAX_NAME_BYTES } from '../../client/fitted-name.js';
import { LIFETIME_FORM } from '../../config/value-types.js';
import { parseDuration, parseLifetime } from '../../contract/http-api.js';
import { CliOption } from '../help/help.js';

export function seconds(text: string): number {
  const value = parseLifetime(text);
  if (value === undefined || value > MAX_WIRE_TTL_S)
    throw new InvalidArgumentError(`Expected ${LIFETIME_FORM} (at most ${MAX_WIRE_TTL_S} seconds).`);
  return value;
}

/** `clusterClient` passes these flags on to the client. */
export function addExactTtl(command: Command, text = 'Let the node raise or lower the duration to its limits'): void {
  command.addOption(new Option('--exact-ttl').hideHelp());
  command.option('--no-exact-ttl', text);
}

/** `clusterClient` passes this flag on to the client. `ofOne` says what the level `one` does. */
export function addConsistency(command: Command, ofOne = "reads the node's own copy, which may be outdated"): void {
  const levels = ['one', 'quorum'];
  const option = new CliOption('--consistency <level>', `Whether a majority must confirm; "one" ${ofOne}`);
  command.addOption(option.completedWith(levels).choices(levels));
}

/** `clusterClient` passes this flag on to the client. */
export function addName(command: Command, role: 'holder' | 'worker'): void {
  command.option('--name <name>', `Name to show as the ${role}; '' for none (default: host:pid)`, (text) => {
    if (text === '' || fittedName(text) === text) return text || false;
    throw new InvalidArgumentError(`Expected at most ${MAX_NAME_BYTES} bytes, without control characters.`);
  });
}

export function secondsOrKeep(text: string): number | 'keep' {
  return text === 'keep' ? text : seconds(text);
}

/** An empty command, as from an unset variable, would always succeed. */
export function shellCommand(text: string): string {
  if (text.trim() === '') throw new InvalidArgumentError('Expected a shell command.');
  return text;
}

/** Parses how long to wait for something. Unlike a request timeout, it may be 0. */
export function waitingMs(text: string): number {
  const ms = parseDuration(text);
  if (ms === undefined) throw new InvalidArgumentError('Expected 0 or a duration such as 500ms, 2s or 10m.');
  return ms;
}
