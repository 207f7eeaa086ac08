import { parseDuration } from '../contract/http-api.js';
import { accept, type Parsed, quoted, refuse } from '../runtime/text.js';
import type { DerivedField, NodeConfig } from './node-config.js';

/** Option groups, in the order they appear in the help and documentation. */
export const GROUPS = [
  'Identity',
  'Network',
  'Discovery',
  'Data',
  'Membership',
  'Healing',
  'Limits and security',
  'Operation',
] as const;
type OptionGroup = (typeof GROUPS)[number];

/** Options that supply secrets. */
export interface SecretSettings {
  readonly clusterSecret: string | undefined;
  readonly clusterSecretFile: string | undefined;
  readonly alsoAcceptSecrets: readonly string[] | undefined;
  readonly alsoAcceptSecretFiles: readonly string[] | undefined;
  readonly adminTokenFile: string | undefined;
  readonly healTokenFile: string | undefined;
}

/** The values of all options, keyed by field name. An unset `rateLimit` becomes 0 in the configuration. */
export type OptionValues = Omit<NodeConfig, DerivedField | 'rateLimit'> &
  SecretSettings & { readonly rateLimit: number | undefined };
export type SettingName = keyof OptionValues;

/** One row of the option table. The flag, the variable and the file key are derived from `name`. */
export interface Option<T> {
  /** The option's name, in kebab-case. */
  readonly name: string;
  readonly group: OptionGroup;
  /** Help text: a short phrase without a full stop. */
  readonly summary: string;
  readonly type: ValueType<Exclude<T, undefined>>;
  readonly fallback: T;
  /**
   * Describes the default in the help, if `fallback` is `undefined` or depends on the machine. If omitted, the help
   * shows `none`.
   */
  readonly unset?: string;
  /** The value is never shown, and can't be set by a flag or in the config file. */
  readonly isSecret?: true;
}

/** A subset of the option table. */
export type OptionsOf<Name extends SettingName> = { readonly [Each in Name]: Option<OptionValues[Each]> };

/** An option as written in the table. If `fallback` is omitted, the option is unset by default. */
type OptionDefinition<T> = Omit<Option<T>, 'group' | 'fallback'> &
  (undefined extends T ? { readonly fallback?: T } : { readonly fallback: T });

export function inGroup<Name extends SettingName>(
  group: OptionGroup,
  rows: { readonly [Each in Name]: OptionDefinition<OptionValues[Each]> },
): OptionsOf<Name> {
  const options = Object.entries<object>(rows).map(([name, row]) => [name, { fallback: undefined, ...row, group }]);
  return Object.fromEntries(options) as OptionsOf<Name>;
}

/** The fields of an option that don't depend on its value type. */
export type OptionNames = Pick<Option<unknown>, 'name' | 'isSecret'>;

export const VARIABLE_PREFIX = 'REPRAM_';

export function flagOf(option: Pick<OptionNames, 'name'>): string {
  return `--${option.name}`;
}

export function variableOf(option: Pick<OptionNames, 'name'>): string {
  return VARIABLE_PREFIX + fileKeyOf(option).toUpperCase();
}

export function fileKeyOf(option: Pick<OptionNames, 'name'>): string {
  return option.name.replaceAll('-', '_');
}

/** Lists the ways to set an option, for error messages. */
export function namesOf(option: OptionNames): string {
  return option.isSecret
    ? variableOf(option)
    : `flag ${flagOf(option)}, variable ${variableOf(option)}, config key ${fileKeyOf(option)}`;
}

/** Formats a value as it would be written in a flag. An unset value becomes the `unset` text in parentheses. */
export function formatValue<T>(option: Option<T>, value: T): string {
  if (value === undefined) return `(${option.unset ?? 'none'})`;
  return textOf(option.type, value as Exclude<T, undefined>) || '(none)';
}

/** Formats an option's default like `formatValue`. */
export function formatDefault<T>(option: Option<T>): string {
  return option.unset === undefined ? formatValue(option, option.fallback) : `(${option.unset})`;
}

/** Shell completions for a value: files, directories or a fixed list of words. */
export type Completion = 'file' | 'directory' | readonly string[];

/** Defines how a type of value is parsed, described and printed. `parse(format(value))` must return `value`. */
export interface ValueType<T> {
  /** The value's name in the help, as in `--http-port <port>`. */
  readonly placeholder: string;
  /** Describes the valid values. Must read well after "expected". */
  readonly allowed: string;
  readonly parse: (text: string) => Parsed<T>;
  /** Defaults to `String`. */
  readonly format?: (value: T) => string;
  readonly completion?: Completion;
  /** The flag may be given without a value, which means `true`. */
  readonly isSwitch?: true;
  /** The flag may be repeated. Its values are joined. */
  readonly isList?: true;
  /** Nodes compare this value with each other, so it must match exactly. */
  readonly isName?: true;
  /** The value is run by a shell, so `$HOME` and `$(hostname)` are not mistakes. */
  readonly isShellLine?: true;
}

export function textOf<T>({ format = String }: ValueType<T>, value: T): string {
  return format(value);
}

const WHOLE = /^\d+$/;
const DECIMAL = /^\d+(\.\d+)?$/;
const BYTES_PER_MIB = 1024 * 1024;

export interface Range {
  readonly min: number;
  readonly max: number;
}

/** An integer in `range`, inclusive. `what` fills in "expected <what> from … to …". */
export function wholeNumber(
  range: Range,
  { placeholder = 'number', what = 'an integer' }: { placeholder?: string; what?: string } = {},
): ValueType<number> {
  return {
    placeholder,
    allowed: `${what} from ${range.min} to ${range.max}`,
    parse: (text) => {
      const value = WHOLE.test(text.trim()) ? Number(text) : Number.NaN;
      return value >= range.min && value <= range.max ? accept(value) : refuse();
    },
  };
}

/** A TCP port to listen on. 0 picks a free port. */
export const listeningPort: ValueType<number> = wholeNumber(
  { min: 0, max: 65_535 },
  { placeholder: 'port', what: 'a port' },
);

/** A positive decimal number up to `max`. */
export function positiveNumber(max: number): ValueType<number> {
  return {
    placeholder: 'number',
    allowed: `a positive number up to ${max}`,
    parse: (text) => {
      const value = DECIMAL.test(text.trim()) ? Number(text) : Number.NaN;
      return value > 0 && value <= max ? accept(value) : refuse();
    },
  };
}

/** A size option that the user gives in MiB. The parsed value is in bytes. */
export function mebibytes(range: Range): ValueType<number> {
  const megabytes = wholeNumber(range, { placeholder: 'MiB', what: 'a whole number of MiB' });
  return {
    ...megabytes,
    parse: (text) => {
      const parsed = megabytes.parse(text.replace(/\s*mi?b?\s*$/i, ''));
      return parsed.ok ? accept(parsed.value * BYTES_PER_MIB) : parsed;
    },
    format: (bytes) => String(bytes / BYTES_PER_MIB),
  };
}

/** Duration units, largest first, so that `formatDuration` picks the largest unit that divides the value. */
const UNITS = [
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1000],
  ['ms', 1],
] as const;

/**
 * Parses a time such as `300`, `300s`, `5m` or `1h` into seconds. Returns `undefined` unless it is a whole number of
 * seconds and at least 1. Returns `Infinity` on overflow.
 */
export function parseWholeSeconds(text: string): number | undefined {
  const seconds = (parseDuration(text) ?? 0) / 1000;
  return seconds >= 1 && Math.trunc(seconds) === seconds ? seconds : undefined;
}

/** Describes what `parseLifetime` accepts, for messages. */
export const LIFETIME_FORM = 'a positive duration, such as 300, 300s, 5m, 1h or 7d';

/**
 * A TTL limit in seconds. If `min` is 0, an input of 0 is accepted and treated as 1 second, the shortest possible TTL.
 */
export function lifetime({ min, max }: Range): ValueType<number> {
  return {
    placeholder: 'duration',
    allowed: `${min} to ${max} seconds, such as 300, 5m or 1h`,
    parse: (text) => {
      const seconds = min === 0 && parseDuration(text) === 0 ? 1 : parseWholeSeconds(text);
      return seconds !== undefined && seconds >= min && seconds <= max ? accept(seconds) : refuse();
    },
  };
}

/** Formats `ms` in the largest unit that represents it exactly. */
export function formatDuration(ms: number): string {
  if (ms === 0) return '0s';
  const [name, size] = UNITS.find(([, unitMs]) => ms % unitMs === 0) ?? ['ms', 1];
  return `${ms / size}${name}`;
}

/** A duration in `range`, or 0 for off. */
export function durationOrOff(range: Range): ValueType<number> {
  const inRange = duration(range);
  return {
    ...inRange,
    allowed: `0 (off) or ${inRange.allowed}`,
    parse: (text) => (parseDuration(text) === 0 ? accept(0) : inRange.parse(text)),
  };
}

/** A duration in `range` (milliseconds, inclusive). */
export function duration(range: Range): ValueType<number> {
  return {
    placeholder: 'duration',
    allowed: `a duration from ${formatDuration(range.min)} to ${formatDuration(range.max)}, with unit ms, s (default), m or h`,
    parse: (text) => {
      const ms = parseDuration(text);
      return ms !== undefined && ms >= range.min && ms <= range.max ? accept(ms) : refuse();
    },
    format: formatDuration,
  };
}

/** Splits a comma-separated list. Empty items and surrounding whitespace are ignored. */
export function itemsOf(text: string): readonly string[] {
  return text
    .split(',')
    .map((item) => item.trim())
    .filter((item) => item !== '');
}

/** Parses a list of at most `max` items. `wanted` describes a valid item, for messages. */
export function parseList<Item>(
  text: string,
  max: number,
  wanted: string,
  parse: (item: string) => Item | undefined,
): Parsed<readonly Item[]> {
  const items = itemsOf(text);
  if (items.length > max) return refuse(`too many items (${items.length})`);
  const values: Item[] = [];
  for (const item of items) {
    const value = parse(item);
    if (value === undefined) return refuse(`${quoted(item)} is not ${wanted}`);
    values.push(value);
  }
  return accept(values);
}
