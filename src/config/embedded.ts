import { formatHostPort, type HostPort, hasUrl } from '../basics/address.js';
import { secretsFrom } from '../client/secrets.js';
import { cannotStart } from '../runtime/start-faults.js';
import { quoted, readTextFile } from '../runtime/text.js';
import { isLoopback } from './checks.js';
import type { NodeConfig } from './node-config.js';
import type { NodeOptions } from './node-options.js';
import { OPTIONS, SETTING_NAMES } from './options.js';
import { defaultConfig, resolveConfig } from './resolve.js';
import { didYouMean, similarNames } from './similar-names.js';
import { CONFIG_VARIABLE, protectivePart, type RawValue } from './sources.js';
import { type OptionValues, type SettingName, textOf, type ValueType } from './value-types.js';
import { type Environment, variableText } from './variables.js';

function camelCase(text: string): string {
  return text.replace(/-(\w)/g, (_, letter: string) => letter.toUpperCase());
}

const FLAG_NAMES: readonly string[] = [...SETTING_NAMES.map((name) => OPTIONS[name].name), 'config'];

/** An option goes by its flag in camel case (`minTtl`), and by its field in `NodeConfig` (`minTtlSeconds`). */
const SETTINGS: ReadonlyMap<string, SettingName> = new Map(
  SETTING_NAMES.flatMap((name) => [name, camelCase(OPTIONS[name].name)].map((key) => [key, name] as const)),
);

/** Ignoring an option with such a name could leave the node open. A config file may contain any of them. */
const PROTECTIVE = /secret|token|tls|ssl|cert|password|auth|policy|protect|pubkey|config/i;

/** Converts a value to the text of a flag. Returns `undefined` if no flag of this type could express it. */
function flagText(type: ValueType<unknown>, value: unknown): string | undefined {
  if (typeof value === 'string') return value;
  if (typeof value === 'number') return String(value);
  if (typeof value === 'boolean') return Array.isArray(type.completion) ? String(value) : undefined;
  if (!Array.isArray(value) || !type.isList) return undefined;
  const items = value.map((item) =>
    typeof item?.host === 'string' ? (item.url ?? formatHostPort(item as HostPort)) : item,
  );
  return items.every((item) => typeof item === 'string') ? items.join(',') : undefined;
}

function isSame(one: unknown, other: unknown): boolean {
  return JSON.stringify(one) === JSON.stringify(other);
}

/** Whether `value` already has the form of its field in `NodeConfig`. Limits on ranges and lengths don't apply. */
function isParsed(name: SettingName, value: unknown, text: string): boolean {
  const { type, isSecret } = OPTIONS[name];
  if (isSecret) return text !== '';
  if (typeof value === 'number') {
    return value >= 0 && (typeof OPTIONS[name].fallback === 'number' || /^(rateLimit|groupSize|logicalId)$/.test(name));
  }
  const parsed = type.parse(text);
  const isAddressList = Array.isArray(value) && value.every((item) => typeof item === 'object');
  return parsed.ok && (isAddressList || isSame(parsed.value, value));
}

/**
 * Turns the fields of a program's options into values for `resolveConfig`.
 *
 * A complete `NodeConfig` is special in two ways. Its fields count as already parsed. And fields that have their default
 * value count as unset, so that other options, variables and the config file can set them.
 */
class GivenOptions {
  readonly values = new Map<SettingName, RawValue>();
  readonly problems: string[] = [];
  readonly warnings: string[] = [];
  /** The default configuration, if the options are a complete one. */
  readonly #base: Readonly<Record<string, unknown>> | undefined;

  constructor({
    config,
    clusterSecrets,
    isReplicationSet: _,
    isAddressSet: __,
    isRepairBandwidthSet: ___,
    ...fields
  }: NodeOptions) {
    const marks = [clusterSecrets, fields.gossipPort, fields.syncIntervalMs, fields.repairBandwidth];
    this.#base = marks.includes(undefined) ? undefined : { ...defaultConfig() };
    if (config !== undefined && typeof config !== 'string') this.problems.push('config: expected a file path');
    if (clusterSecrets !== undefined) this.#addSecrets(clusterSecrets);
    for (const [key, value] of Object.entries(fields)) {
      const name = SETTINGS.get(key);
      if (name === undefined) this.#addUnknown(key);
      else if (value !== undefined) this.#add(name, key, value);
    }
  }

  get isComplete(): boolean {
    return this.#base !== undefined;
  }

  #add(name: SettingName, key: string, value: unknown): void {
    const type = OPTIONS[name].type as ValueType<unknown>;
    const isField = this.#base !== undefined && key in this.#base;
    const hasOwnUnit = typeof value === 'number' && /(Ms|Bytes|^logicalId)$/.test(key);
    const text = hasOwnUnit ? textOf(type, value) : flagText(type, value);
    if (text === undefined || (OPTIONS[name].isSecret && typeof value !== 'string')) {
      const found = value === null ? 'null' : `of type ${typeof value}`;
      this.problems.push(`${key}: invalid value ${found}; expected ${type.allowed}`);
    } else if (!isField || !isSame(value, this.#base?.[key])) {
      this.#set(name, key, text, isField && isParsed(name, value, text) ? value : undefined);
    }
  }

  #addSecrets(secrets: unknown): void {
    if (!Array.isArray(secrets) || !secrets.every((secret) => typeof secret === 'string' && secret !== '')) {
      this.problems.push('clusterSecrets: expected an array of non-empty strings');
      return;
    }
    const [first, ...others] = secrets;
    if (first !== undefined) this.#set('clusterSecret', 'clusterSecrets', '', first);
    if (others.length > 0) this.#set('alsoAcceptSecrets', 'clusterSecrets', '', others);
  }

  #addUnknown(key: string): void {
    const flag = key.replace(/([a-z])([A-Z])/g, '$1-$2');
    const message = `unknown option ${quoted(key)}${camelCase(didYouMean(flag, FLAG_NAMES))}`;
    if (key === 'env' || key === 'log') this.problems.push(`${key} belongs in the second argument`);
    else if ([key, ...similarNames(flag, FLAG_NAMES)].some((name) => PROTECTIVE.test(name)))
      this.problems.push(message);
    else this.warnings.push(`ignoring ${message}`);
  }

  #set(name: SettingName, key: string, text: string, parsed: unknown): void {
    const other = this.values.get(name)?.origin.name;
    if (other !== undefined) this.problems.push(`${other} and ${key} set the same option; use only one`);
    this.values.set(name, { text, parsed, origin: { kind: 'flag', name: key } });
  }
}

/** Catches `clusterSecret: process.env.SECRET` if the variable is missing. */
function unsetProtections(options: NodeOptions, config: NodeConfig, isComplete: boolean): string[] {
  const unprotected: readonly (keyof NodeOptions)[] = [
    ...(config.clusterSecrets.length === 0 ? (['clusterSecret', 'clusterSecretFile'] as const) : []),
    ...(isComplete || config.clientToken || config.clientTokensFile
      ? []
      : (['clientToken', 'clientTokensFile'] as const)),
    ...(isComplete || config.tlsCertFile ? [] : (['tlsCertFile'] as const)),
    ...(isComplete || config.tlsCaFile ? [] : (['tlsCaFile'] as const)),
  ];
  return unprotected
    .filter((key) => key in options)
    .map((key) => `${key} is undefined, so it does not protect this node; give it a value, or leave it out`);
}

/**
 * Returns the variables that apply to an embedded node if its program passes no `env`.
 *
 * @throws RepramError `BAD_CONFIG` if `REPRAM_CONFIG` is set. Its file may protect the node, or describe another node.
 */
export function impliedVariables(options: NodeOptions, own: Environment): Environment | undefined {
  if (!variableText(own, CONFIG_VARIABLE) || options?.config !== undefined) return protectivePart(own);
  const remedy = 'pass { env: process.env } as the second argument to use it, or { env: {} } to ignore all variables';
  throw cannotStart(`${CONFIG_VARIABLE} is set, and its file may protect this node; ${remedy}`, false);
}

/** @throws RepramError `BAD_CONFIG` if the variables for a value secret are unusable */
export function valueSecretsOf(env: Environment): readonly string[] {
  try {
    return secretsFrom((name) => env[name]);
  } catch (error) {
    throw cannotStart((error as Error).message, false);
  }
}

/**
 * Resolves the options of an embedded node. They take the place of flags, so they override `env` and the config file.
 *
 * @param defaults overrides the defaults in the option table
 * @throws RepramError `BAD_CONFIG`, with one line for each problem
 */
export function resolveOptions(
  options: NodeOptions,
  env?: Environment,
  defaults: Partial<OptionValues> = {},
): { readonly config: NodeConfig; readonly warnings: readonly string[] } {
  if (typeof options !== 'object' || options === null || Array.isArray(options)) {
    throw cannotStart("the options must be an object, such as { network: 'private' }", false);
  }
  const { values, problems, warnings, isComplete } = new GivenOptions(options);
  if (problems.length > 0) throw cannotStart(problems.join('\n'), false);
  const resultOf = (config: NodeConfig, more: readonly string[] = []) => {
    const unset = unsetProtections(options, config, isComplete);
    if (unset.length > 0 && !isLoopback(config.host ?? '')) throw cannotStart(unset.join('\n'), false);
    return { config, warnings: [...warnings, ...more, ...unset] };
  };
  const hasOtherSources =
    (env ?? options.config ?? options.omegaPublicKeyFile ?? Object.keys(defaults)[0]) !== undefined;
  if (isComplete && !hasOtherSources && [...values.values()].every(({ parsed }) => parsed !== undefined)) {
    const fields = Object.entries(options).filter(([, value]) => value !== undefined);
    const config = { ...defaultConfig(), ...Object.fromEntries(fields) };
    // A URL affects other options.
    if (!config.peers.some(hasUrl)) return resultOf(config);
  }
  const input = { flags: { config: options.config }, given: values, env: env ?? {}, readFile: readTextFile };
  const result = resolveConfig(input, defaults);
  if (!result.ok) throw cannotStart(result.problems.join('\n'), result.isTemporary);
  const { isReplicationSet, isAddressSet, isRepairBandwidthSet } = options;
  const marks = {
    ...(isReplicationSet && { isReplicationSet }),
    ...(isAddressSet && { isAddressSet }),
    ...(isRepairBandwidthSet && { isRepairBandwidthSet }),
  };
  return resultOf({ ...result.config, ...marks }, result.warnings);
}
