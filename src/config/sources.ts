import { parse, TomlError } from 'smol-toml';
import { printable } from '../basics/text.js';
import { DISCOVER_VARIABLE, SECRET_FILE_VARIABLE, SECRET_VARIABLE } from '../contract/http-api.js';
import type { MemoryLimit } from '../runtime/memory-limit.js';
import { quoted, type ReadFile, reasonOf, tryRead } from '../runtime/text.js';
import type { Origin } from './node-config.js';
import { OPTIONS, SETTING_NAMES } from './options.js';
import { didYouMean, isNearMiss } from './similar-names.js';
import { UNSEEN } from './text-types.js';
import { fileKeyOf, flagOf, type OptionNames, type SettingName, VARIABLE_PREFIX, variableOf } from './value-types.js';
import {
  CA_FILE_VARIABLE,
  type Environment,
  FOLLOW_VARIABLE,
  isKubernetesVariable,
  QUOTED,
  RELEASE_VARIABLE,
  URL_VARIABLE,
  variableText,
} from './variables.js';

const COMMENT = /\s#(\s|$)/;

/** Returns warnings for `REPRAM_*` variables that have no effect, and are harmless to ignore. */
function ignoredVariables(env: Environment): readonly string[] {
  const names = Object.keys(env).filter((name) => name.startsWith(VARIABLE_PREFIX));
  const kubernetesNames = names.filter((name) => isKubernetesVariable(name, env[name]));
  const others = names.filter((name) => !kubernetesNames.includes(name) && !looksProtective(name, env));
  return [
    ...serviceWarning([...kubernetesNames.filter((name) => KNOWN_VARIABLES.includes(name)), ...kubernetesNames]),
    ...others.filter((name) => !KNOWN_VARIABLES.includes(name)).map((name) => `ignoring ${unknownVariable(name)}`),
  ];
}

function serviceWarning(names: readonly string[]): string[] {
  const [first] = names;
  if (first === undefined) return [];
  const remaining = new Set(names).size - 1;
  return [
    `ignoring ${printable(first)}${remaining === 0 ? '' : ` and ${remaining} more`}, set by Kubernetes ` +
      'for a Service whose name starts with "repram"; set enableServiceLinks: false in the pod spec to avoid this',
  ];
}

function unknownVariable(name: string): string {
  const bare = (variable: string): string => variable.slice(VARIABLE_PREFIX.length);
  const hint = didYouMean(bare(name), KNOWN_VARIABLES.map(bare)).replace(/\b[A-Z_]{2,}\b/g, `${VARIABLE_PREFIX}$&`);
  return `unknown variable ${printable(name)}${hint}`;
}

/**
 * Warns about a name that other nodes might parse differently. Nodes that disagree about a name won't connect to each
 * other.
 *
 * @param written the variable's raw value, before quotes were stripped
 */
function nameWarning({ text, origin }: RawValue, written = ''): string | undefined {
  const why = origin.kind === 'environment' ? whyReadApart(written) : undefined;
  if (why !== undefined) return `${origin.name}: ${why}`;
  if (UNSEEN.test(text)) {
    return `${origin.name}: the name contains an invisible character, such as a zero-width space`;
  }
  return text === text.trim()
    ? undefined
    : `${origin.name}: ignoring whitespace around the name; upstream nodes treat it as part of the name`;
}

/** Warns about quotes and comments, which env file parsers handle differently. */
function whyReadApart(written: string): string | undefined {
  if (QUOTED.test(written.trim())) {
    return 'ignoring the quotes around the name; docker --env-file keeps quotes, and upstream nodes treat them as part of the name';
  }
  return COMMENT.test(written)
    ? 'the text after # is part of the name; put env file comments on their own line'
    : undefined;
}

/** A parsed config file: the values by key, and any errors. */
interface ConfigFile {
  readonly values: ReadonlyMap<string, RawValue>;
  readonly problems: readonly string[];
}

const ALL_OPTIONS = SETTING_NAMES.map((name) => OPTIONS[name]);
const KNOWN_KEYS = ALL_OPTIONS.filter((option) => !option.isSecret).map(fileKeyOf);
const SECRETS = ALL_OPTIONS.filter((option) => option.isSecret);

/** Returns the option that reads this secret from a file. */
function fileOptionOf(secret: Pick<OptionNames, 'name'>): Pick<OptionNames, 'name'> {
  return ALL_OPTIONS.find(({ name }) => name.startsWith(secret.name) && name.endsWith('-file')) ?? secret;
}

function textOf(value: unknown): string | undefined {
  if (typeof value === 'string') return value;
  if (typeof value === 'number' || typeof value === 'boolean') return String(value);
  if (Array.isArray(value) && value.every((item) => typeof item === 'string')) return value.join(',');
  return undefined;
}

function keyProblem(key: string, value: unknown): string | undefined {
  const secret = SECRETS.find((option) => fileKeyOf(option) === key);
  if (secret !== undefined) {
    const fileKey = fileKeyOf(fileOptionOf(secret));
    return `${key} is not allowed in the config file; put the secret in a separate file and set ${fileKey}`;
  }
  if (!KNOWN_KEYS.includes(key)) return `unknown key ${quoted(key)}${didYouMean(key, KNOWN_KEYS)}`;
  if (textOf(value) === undefined) return `${key} must be a string, number, boolean or list of strings`;
  return undefined;
}

/**
 * Returns a hint if the line contains a Unicode lookalike of a space or quote. Web pages and word processors often
 * insert these.
 */
function lookalikeIn(text: string, line: number): string {
  const [found] = /[\u00a0\u2002-\u200b\u2018-\u201f]/.exec(text.split('\n')[line - 1] ?? '') ?? [];
  if (found === undefined) return '';
  const code = found.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0');
  return `; the line contains U+${code}, which only looks like a plain ${found < '\u2018' ? 'space' : 'quote'}`;
}

/** Reads a TOML file whose keys are option names in snake_case. Never throws. */
function readConfigFile(path: string, readFile: ReadFile): ConfigFile {
  const failed = (problem: string): ConfigFile => ({ values: new Map(), problems: [problem] });
  const text = tryRead(path, readFile, `config file ${quoted(path)}`);
  if (!text.ok) return failed(text.detail);
  let table: Record<string, unknown>;
  try {
    table = parse(text.value);
  } catch (error) {
    if (!(error instanceof TomlError)) return failed(`${printable(path)}: ${reasonOf(error)}`);
    const { line, column } = error;
    return failed(`${printable(path)}:${line}:${column}: ${reasonOf(error)}${lookalikeIn(text.value, line)}`);
  }
  const values = new Map<string, RawValue>();
  const problems: string[] = [];
  for (const [key, value] of Object.entries(table)) {
    const origin: Origin = { kind: 'file', name: `${printable(path)}:${key}` };
    const problem = keyProblem(key, value);
    if (problem === undefined) values.set(key, { text: textOf(value) ?? '', origin });
    else problems.push(`${printable(path)}: ${problem}`);
  }
  return { values, problems };
}

export interface ConfigInput {
  /** Flag values by option name (`http-port`), plus `config`. A switch without a value is `true`. */
  readonly flags: Readonly<Record<string, string | boolean | undefined>>;
  /** The options of an embedded node. They rank like flags, but may contain secrets. */
  readonly given?: ReadonlyMap<SettingName, RawValue>;
  readonly env: Environment;
  readonly readFile: ReadFile;
  /** Defaults to the memory limit of this process. */
  readonly memory?: MemoryLimit;
}

/** An unparsed value and its source. */
export interface RawValue {
  readonly text: string;
  /** Replaces `text` if a program gave the value in its final form. */
  readonly parsed?: unknown;
  readonly origin: Origin;
}

export interface Sources {
  readonly values: ReadonlyMap<SettingName, RawValue>;
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
}

/** Equivalent to `--config`. */
export const CONFIG_VARIABLE = 'REPRAM_CONFIG';
const KNOWN_VARIABLES = [
  ...SETTING_NAMES.map((name) => variableOf(OPTIONS[name])),
  CONFIG_VARIABLE,
  URL_VARIABLE,
  FOLLOW_VARIABLE,
  RELEASE_VARIABLE,
  CA_FILE_VARIABLE,
  DISCOVER_VARIABLE,
  SECRET_VARIABLE,
  SECRET_FILE_VARIABLE,
  // See src/cli/url-file.ts.
  'REPRAM_URL_FILE',
];

const SECURITY_VARIABLES = ALL_OPTIONS.filter(({ group }) => group === OPTIONS.clusterSecret.group).map(variableOf);
/** A config file may contain any security option. */
const PROTECTIVE_VARIABLES = [...SECURITY_VARIABLES, CONFIG_VARIABLE, SECRET_VARIABLE, SECRET_FILE_VARIABLE];
const PROTECTIVE_WORD = /^REPRAM_(.*_)?(SECRET|TOKEN|TLS|SSL|CERT|PASSWORD|AUTH|ALLOW(ED)?|CONFIG_(FILE|PATH))S?(_|$)/;

/** Whether an unknown variable was probably meant to protect the node. */
function looksProtective(name: string, env: Environment): boolean {
  // Windows ignores the case of a variable's name.
  const isRead = KNOWN_VARIABLES.includes(name.toUpperCase()) && env[name.toUpperCase()] !== undefined;
  if (isRead || !variableText(env, name)) return false;
  return PROTECTIVE_WORD.test(name) || isNearMiss(name, PROTECTIVE_VARIABLES);
}

/** Returns the variables that a node must not ignore, or `undefined` if there are none. */
export function protectivePart(env: Environment): Environment | undefined {
  const names = Object.keys(env).filter(
    (name) => SECURITY_VARIABLES.includes(name.toUpperCase()) || looksProtective(name, env),
  );
  const entries = names.map((name) => [name.toUpperCase(), env[name.toUpperCase()] ?? env[name]]);
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}

/** Finds variables that were meant to protect the node, but don't. */
function variableProblems({ env }: ConfigInput, values: Sources['values']): string[] {
  const misspelled = Object.keys(env).filter((name) => looksProtective(name, env));
  // These may be empty if their file is set.
  const empty = (['clusterSecret', 'adminToken'] as const)
    .filter((name) => !values.has(name) && !values.has(`${name}File`))
    .map((name) => variableOf(OPTIONS[name]))
    .filter((variable) => env[variable] !== undefined);
  return [
    ...misspelled.map(
      (name) => `${unknownVariable(name)} (ignoring it could leave the node open, so rename or unset it)`,
    ),
    ...empty.map((variable) => `${variable} is empty; give it a value, or unset it to run without this protection`),
  ];
}

/**
 * Options for which an empty variable is an error. Ignoring the variable could silently leave the cluster unprotected
 * or split it.
 */
const NEVER_EMPTY: readonly SettingName[] = [
  'clusterSecretFile',
  'alsoAcceptSecrets',
  'alsoAcceptSecretFiles',
  'adminTokenFile',
  'clientToken',
  'clientTokensFile',
  'healTokenFile',
  'tlsCertFile',
  'tlsKeyFile',
  'tlsCaFile',
];

/** Secrets with a single value, which comes from either a variable or the matching `-file` option. */
const SINGLE_SECRETS = [
  'clusterSecret',
  'adminToken',
  'joinToken',
  'healToken',
] as const satisfies readonly SettingName[];

function secretFlagProblems({ flags }: ConfigInput): string[] {
  return SECRETS.filter((option) => flags[option.name] !== undefined).map((option) => {
    const file = fileOptionOf(option);
    return (
      `${flagOf(option)}: secrets cannot be passed as flags, because other users can see them ` +
      `in the process list; use ${variableOf(option)}, ${variableOf(file)} or ${flagOf(file)}`
    );
  });
}

function fromFlag(name: SettingName, { flags }: ConfigInput): RawValue | undefined {
  const option = OPTIONS[name];
  const value = option.isSecret ? undefined : flags[option.name];
  return value === undefined ? undefined : { text: String(value), origin: { kind: 'flag', name: flagOf(option) } };
}

/** An empty variable counts as unset, because that is what `${NAME:-}` in a Compose file produces. */
function fromEnvironment(name: SettingName, { env }: ConfigInput): RawValue | undefined {
  const option = OPTIONS[name];
  const variable = variableOf(option);
  const written = env[variable];
  // A secret is used exactly as written, unless it is blank.
  const text = option.isSecret && written?.trim() ? written : variableText(env, variable);
  if (text === undefined || (text === '' && !NEVER_EMPTY.includes(name))) return undefined;
  return { text, origin: { kind: 'environment', name: variable } };
}

function warningsOf({ env }: ConfigInput, values: Sources['values']): string[] {
  const names = SETTING_NAMES.filter((name) => OPTIONS[name].type.isName).flatMap((name) => {
    const raw = values.get(name);
    return (raw && nameWarning(raw, env[variableOf(OPTIONS[name])])) ?? [];
  });
  return [...ignoredVariables(env), ...names];
}

function configPath({ flags, env }: ConfigInput): string | undefined {
  const flag = flags['config'];
  return typeof flag === 'string' ? flag : variableText(env, CONFIG_VARIABLE) || undefined;
}

/**
 * Collects the raw value of each option that is set. Flags take precedence over variables, and variables over the
 * config file.
 */
export function collectSources(input: ConfigInput): Sources {
  const path = configPath(input);
  const file = path === undefined ? undefined : readConfigFile(path, input.readFile);
  const values = new Map<SettingName, RawValue>();
  for (const name of SETTING_NAMES) {
    const fromConfigFile = file?.values.get(fileKeyOf(OPTIONS[name]));
    const raw = input.given?.get(name) ?? fromFlag(name, input) ?? fromEnvironment(name, input) ?? fromConfigFile;
    if (raw !== undefined) values.set(name, raw);
  }
  for (const name of SINGLE_SECRETS) {
    // A secret from a variable overrides a secret file named in the config file.
    if (values.has(name) && values.get(`${name}File`)?.origin.kind === 'file') values.delete(`${name}File`);
  }
  const problems = [...secretFlagProblems(input), ...variableProblems(input, values), ...(file?.problems ?? [])];
  return { values, problems, warnings: warningsOf(input, values) };
}
