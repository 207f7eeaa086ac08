import { hasUrl } from '../basics/address.js';
import { USUAL_MAX_TTL_S } from '../basics/limits.js';
import { printable } from '../basics/text.js';
import { PROFILES } from '../gossip/membership/timing.js';
import { sizeText } from '../operations/migration/progress.js';
import { type MemoryLimit, memoryLimit } from '../runtime/memory-limit.js';
import { defaultStorageCap, MIN_MEMORY_BYTES, PROGRAM_BYTES } from '../runtime/memory-plan.js';
import { platformCode } from '../runtime/platform-code.js';
import { isAwaited, isTemporaryCode } from '../runtime/start-faults.js';
import { quoted, type ReadFile, refuse } from '../runtime/text.js';
import { crossFieldProblems, likelyMistakes, missingSecretProblems } from './checks.js';
import type { NodeConfig, Origin, Origins, ShownField } from './node-config.js';
import { collectPublicKeys } from './omega-types.js';
import { OPTIONS, SETTING_NAMES } from './options.js';
import { collectSecrets, readSecretFile } from './secret.js';
import { type ConfigInput, collectSources, type RawValue, type Sources } from './sources.js';
import { PEM_MARK, whyUnlikely } from './text-types.js';
import { bearerToken } from './tokens.js';
import {
  fileKeyOf,
  formatValue,
  namesOf,
  type Option,
  type OptionValues,
  type SettingName,
  textOf,
} from './value-types.js';

function limitText({ bytes, from }: MemoryLimit): string {
  return `${sizeText(bytes)} of memory (${from})`;
}

/**
 * Whether the node would run out of memory before reaching its storage limit. Returns false for 0 (unlimited), because
 * the operator chose that deliberately.
 */
function isBeyond({ bytes }: MemoryLimit, capBytes: number): boolean {
  return capBytes > 0 && capBytes > bytes - PROGRAM_BYTES;
}

/** Either a valid configuration or a list of all its errors. */
export type ConfigResult =
  | {
      readonly ok: true;
      readonly config: NodeConfig;
      readonly origins: Origins;
      readonly warnings: readonly string[];
    }
  | {
      readonly ok: false;
      readonly problems: readonly string[];
      /** Whether the problems may be due to a file that hasn't arrived yet. */
      readonly isTemporary: boolean;
      readonly warnings: readonly string[];
    };

type Mutable<T> = { -readonly [Key in keyof T]: T[Key] };

interface Draft {
  readonly settings: Mutable<OptionValues>;
  readonly origins: Record<SettingName, Origin>;
  readonly faulty: Set<SettingName>;
  readonly problems: string[];
}

const FROM_DEFAULT: Origin = { kind: 'default', name: 'default' };

export function defaultConfig(): NodeConfig {
  return configOf(defaultSettings(memoryLimit()), []);
}

function defaultSettings(memory: MemoryLimit): OptionValues {
  const fallbacks = SETTING_NAMES.map((name) => [name, OPTIONS[name].fallback]);
  return { ...Object.fromEntries(fallbacks), maxStorageBytes: defaultStorageCap(memory) };
}

/** Options that supply another option's value from a file. `--print-config` lists them as that option's source. */
const FILES_OF_OTHERS = ['clusterSecretFile', 'alsoAcceptSecretFiles', 'adminTokenFile', 'healTokenFile'] as const;

function without<T extends object, Name extends keyof T>(whole: T, names: readonly Name[]): Omit<T, Name> {
  const left = Object.entries(whole).filter(([name]) => !names.includes(name as Name));
  return Object.fromEntries(left) as Omit<T, Name>;
}

function configOf(settings: OptionValues, clusterSecrets: readonly string[]): NodeConfig {
  const fields = without(settings, ['clusterSecret', 'alsoAcceptSecrets', ...FILES_OF_OTHERS]);
  return { ...fields, clusterSecrets, rateLimit: settings.rateLimit ?? 0 };
}

function newDraft(sources: Sources, defaults: Partial<OptionValues>, memory: MemoryLimit): Draft {
  const origins = Object.fromEntries(SETTING_NAMES.map((name) => [name, FROM_DEFAULT])) as Record<SettingName, Origin>;
  if (defaults.maxStorageBytes === undefined) origins.maxStorageBytes = { kind: 'derived', name: limitText(memory) };
  return {
    settings: { ...defaultSettings(memory), ...defaults },
    origins,
    faulty: new Set(),
    problems: [...sources.problems],
  };
}

/** Matches `user:password@host` anywhere in a value, even in a URL that is too broken to parse. */
const CREDENTIALS = /:.*@/s;

function badValue(name: SettingName, raw: RawValue, detail: string | undefined): string {
  const option = OPTIONS[name];
  const hasCredentials = !option.isSecret && CREDENTIALS.test(raw.text);
  const value = option.isSecret || hasCredentials || raw.text.includes(PEM_MARK) ? '(not shown)' : quoted(raw.text);
  // The detail may quote the value too.
  const reason = hasCredentials ? 'it seems to contain credentials' : detail;
  const why = reason === undefined ? '' : `: ${reason}`;
  return `${raw.origin.name}: invalid value ${value}${why}; expected ${option.type.allowed} (${namesOf(option)})`;
}

function applySetting<Name extends SettingName>(name: Name, raw: RawValue, draft: Draft): void {
  draft.origins[name] = raw.origin;
  if (raw.parsed !== undefined) {
    draft.settings[name] = raw.parsed as OptionValues[Name];
    return;
  }
  const { type, isSecret } = OPTIONS[name];
  const doubt = isSecret || type.isShellLine ? undefined : whyUnlikely(raw.text);
  // Secrets are not trimmed.
  const text = isSecret ? raw.text : raw.text.trim();
  const parsed = doubt === undefined ? type.parse(text) : refuse<OptionValues[Name]>(doubt);
  if (parsed.ok) {
    draft.settings[name] = parsed.value;
  } else {
    draft.faulty.add(name);
    draft.problems.push(badValue(name, raw, parsed.detail));
  }
}

/**
 * Resolves a conflict between the minimum and maximum TTL if the user set only one of them. The other limit then gets
 * the same value instead of its default.
 */
function applyTtlRange(sources: Sources, { settings, origins }: Draft): void {
  const { minTtlSeconds: min, maxTtlSeconds: max = USUAL_MAX_TTL_S } = settings;
  if (min <= max || (sources.values.has('minTtlSeconds') && sources.values.has('maxTtlSeconds'))) return;
  const [givenEnd, otherEnd, seconds] = sources.values.has('minTtlSeconds')
    ? (['minTtlSeconds', 'maxTtlSeconds', min] as const)
    : (['maxTtlSeconds', 'minTtlSeconds', max] as const);
  settings[otherEnd] = seconds;
  origins[otherEnd] = { kind: 'derived', name: OPTIONS[givenEnd].name };
}

/**
 * Fills in the ping interval and timeout from the profile unless they are set. If a custom interval is shorter than the
 * profile's timeout, the timeout becomes half the interval.
 */
function applyProfile(sources: Sources, { settings, origins }: Draft): void {
  const { periodMs, timeoutMs } = PROFILES[settings.profile];
  const origin: Origin = { kind: 'derived', name: `profile ${settings.profile}` };
  const isGiven = sources.values.has('pingIntervalMs');
  if (!isGiven) {
    settings.pingIntervalMs = periodMs;
    origins.pingIntervalMs = origin;
  }
  if (sources.values.has('pingTimeoutMs')) return;
  const isShorter = isGiven && settings.pingIntervalMs < timeoutMs;
  settings.pingTimeoutMs = isShorter ? settings.pingIntervalMs / 2 : timeoutMs;
  origins.pingTimeoutMs = isShorter ? { kind: 'derived', name: 'half of ping-interval' } : origin;
}

const PRECEDENCE: readonly Origin['kind'][] = ['flag', 'environment', 'file', 'default'];

/** If both `--data-dir` and `--no-data-dir` are set, the source with the higher precedence wins. */
function applyNoDataDir({ settings, origins, problems }: Draft): void {
  if (!settings.noDataDir || settings.dataDir === undefined) return;
  const { dataDir: on, noDataDir: off } = origins;
  if (on.kind === off.kind) {
    problems.push(`${on.name} and ${off.name} contradict each other; use only one`);
  } else if (PRECEDENCE.indexOf(off.kind) < PRECEDENCE.indexOf(on.kind)) {
    settings.dataDir = undefined;
    origins.dataDir = off;
  } else {
    settings.noDataDir = false;
    origins.noDataDir = on;
  }
}

/** Members dial each other directly, so a node with a URL among its seeds can only attach. Returns warnings. */
function applyPeerUrls({ settings, origins, problems }: Draft): readonly string[] {
  if (settings.inbound === 'false' || !settings.peers.some(hasUrl)) return [];
  const rule = `a URL in ${origins.peers.name} makes this node attach; to join as a member, list the members as host:port`;
  if (settings.inbound === 'true' || settings.group !== undefined) {
    problems.push(`${origins[settings.inbound === 'true' ? 'inbound' : 'group'].name} needs a member, but ${rule}`);
    return [];
  }
  settings.inbound = 'false';
  origins.inbound = { kind: 'derived', name: 'a URL in peers' };
  return [`${rule}. Otherwise set --inbound false`];
}

/** Merges the keys from the key file into the configured keys. `--print-config` shows them as one list. */
function applyPublicKeys({ settings, origins, problems }: Draft, readFile: ConfigInput['readFile']): void {
  const { omegaPublicKeys: configured, omegaPublicKeyFile: path } = settings;
  const collected = collectPublicKeys(configured, path, origins.omegaPublicKeyFile.name, readFile);
  settings.omegaPublicKeys = collected.keys;
  if (path !== undefined && configured.length === 0) origins.omegaPublicKeys = origins.omegaPublicKeyFile;
  problems.push(...collected.problems);
}

/** Tokens that can come from a variable or a file, with their names for error messages. */
const BEARER_TOKENS = { adminToken: 'the admin token', healToken: 'the heal token' } as const;

/** Reads a token from its file, if one is configured. Errors name the token's source but never include the token. */
function applyBearerToken(
  name: keyof typeof BEARER_TOKENS,
  { values }: Sources,
  { settings, origins, problems }: Draft,
  readFile: ConfigInput['readFile'],
): void {
  const file = values.get(`${name}File`)?.origin;
  const path = settings[`${name}File`];
  if (file === undefined || path === undefined) return;
  const variable = values.get(name)?.origin;
  if (variable !== undefined) {
    problems.push(`${variable.name} and ${file.name} both set ${BEARER_TOKENS[name]}; use only one`);
    return;
  }
  origins[name] = file;
  const content = readSecretFile(path, readFile);
  const token = content.ok ? bearerToken.parse(content.value) : content;
  if (token.ok) settings[name] = token.value;
  else if (!content.ok) problems.push(`${file.name}: ${content.detail ?? 'cannot read the file'}`);
  else {
    const why = token.detail === undefined ? '' : `: ${token.detail}`;
    problems.push(`${file.name}: invalid token in ${quoted(path)}${why}; expected ${bearerToken.allowed}`);
  }
}

/** Wraps `readFile`, and calls `onAwaited` for each file that may not have been delivered yet. */
function watched(readFile: ReadFile, onAwaited: () => void): ReadFile {
  return (path) => {
    try {
      const text = readFile(path);
      if (isAwaited({ kind: 'read', text })) onAwaited();
      return text;
    } catch (error) {
      if (isTemporaryCode(platformCode(error))) onAwaited();
      throw error;
    }
  };
}

/**
 * Resolves a node's configuration. Flags take precedence, then `REPRAM_*` variables, the config file and the defaults.
 * Never throws.
 *
 * @param defaults overrides the defaults in the option table
 */
export function resolveConfig(input: ConfigInput, defaults: Partial<OptionValues> = {}): ConfigResult {
  let awaitsFile = false;
  const readFile = watched(input.readFile, () => {
    awaitsFile = true;
  });
  const sources = collectSources({ ...input, readFile });
  const { memory = memoryLimit() } = input;
  const draft = newDraft(sources, defaults, memory);
  for (const [name, raw] of sources.values) applySetting(name, raw, draft);
  applyProfile(sources, draft);
  applyTtlRange(sources, draft);
  applyNoDataDir(draft);
  const urlWarnings = applyPeerUrls(draft);
  const secrets = collectSecrets(draft.settings, sources, readFile);
  applyPublicKeys(draft, readFile);
  applyBearerToken('adminToken', sources, draft, readFile);
  applyBearerToken('healToken', sources, draft, readFile);

  const isReplicationSet = draft.origins.replication.kind !== 'default';
  const isSetToDefault = (name: 'address' | 'repairBandwidth'): boolean =>
    draft.origins[name].kind !== 'default' && draft.settings[name] === OPTIONS[name].fallback;
  const isAddressSet = isSetToDefault('address');
  const isRepairBandwidthSet = isSetToDefault('repairBandwidth');
  const config = {
    ...configOf(draft.settings, secrets.secrets),
    ...(isReplicationSet && { isReplicationSet }),
    ...(isAddressSet && { isAddressSet }),
    ...(isRepairBandwidthSet && { isRepairBandwidthSet }),
  };
  const origins = { ...without(draft.origins, FILES_OF_OTHERS), ...secrets.origins };
  const problems = [
    ...draft.problems,
    ...secrets.problems,
    ...(secrets.problems.length === 0 ? missingSecretProblems(config, origins) : []),
    ...crossFieldProblems(config, origins, draft.faulty),
  ];
  const warnings = [...sources.warnings, ...secrets.warnings, ...urlWarnings];
  // A missing file can cause other problems, such as a missing secret. It can't cause an invalid value.
  if (problems.length > 0) return { ok: false, problems, isTemporary: awaitsFile && draft.faulty.size === 0, warnings };
  return {
    ok: true,
    config,
    origins,
    warnings: [
      ...warnings,
      ...memoryWarnings(memory),
      ...storageWarnings(config, origins, memory),
      ...likelyMistakes(config),
    ],
  };
}

function memoryWarnings(memory: MemoryLimit): readonly string[] {
  if (memory.bytes >= MIN_MEMORY_BYTES) return [];
  return [`${limitText(memory)} is less than ${sizeText(MIN_MEMORY_BYTES)}; the node may run out of memory under load`];
}

function storageWarnings({ maxStorageBytes }: NodeConfig, origins: Origins, memory: MemoryLimit): readonly string[] {
  const { kind, name } = origins.maxStorageBytes;
  if (kind === 'default' || kind === 'derived' || !isBeyond(memory, maxStorageBytes)) return [];
  const given = `${OPTIONS.maxStorageBytes.name} ${formatValue(OPTIONS.maxStorageBytes, maxStorageBytes)} (${name})`;
  return [`${given} is too large for ${limitText(memory)}; the node may be killed before its storage is full`];
}

/** One row of `--print-config`. */
export interface PrintedOption {
  readonly name: string;
  readonly key: string;
  /** The value as it would be written in a flag. */
  readonly text: string;
  /**
   * The value for JSON output. Numbers and booleans keep their type, durations and lists are strings, and unset values
   * are `null`.
   */
  readonly json: string | number | boolean | null;
  readonly source: string;
}

function jsonOf<T>(option: Option<T>, value: T): PrintedOption['json'] {
  if (value === undefined) return null;
  const text = textOf(option.type, value as Exclude<T, undefined>);
  if (typeof value === 'boolean') return value;
  return typeof value === 'number' && /^\d+(\.\d+)?$/.test(text) ? Number(text) : text;
}

/** Lists each option's value and source, in table order. Secrets are masked by their type's `format`. */
export function printConfig(config: NodeConfig, origins: Origins): readonly PrintedOption[] {
  const { clusterSecrets, ...fields } = config;
  const [clusterSecret, ...others] = clusterSecrets;
  const alsoAcceptSecrets = others.length === 0 ? undefined : others;
  const settings = {
    ...fields,
    clusterSecret,
    alsoAcceptSecrets,
    rateLimit: fields.rateLimit || undefined,
  } as OptionValues;
  const isShown = (name: SettingName): name is ShownField => name in origins;
  return SETTING_NAMES.filter(isShown).map(<Name extends ShownField>(name: Name) => {
    const option: Option<OptionValues[Name]> = OPTIONS[name];
    const value: OptionValues[Name] = settings[name];
    const text = printable(formatValue(option, value));
    return { name: option.name, key: fileKeyOf(option), text, json: jsonOf(option, value), source: origins[name].name };
  });
}

/** Formats `printConfig` as one JSON object, keyed by config file key. */
export function printConfigJson(config: NodeConfig, origins: Origins): string {
  const entries = printConfig(config, origins).map(({ key, json, source }) => [key, { value: json, source }]);
  return JSON.stringify(Object.fromEntries(entries), null, 2);
}
