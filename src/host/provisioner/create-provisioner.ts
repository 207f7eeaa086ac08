import { printable } from '../../basics/text.js';
import type { NodeConfig } from '../../config/node-config.js';
import { HEAL_TIMEOUT_MS, OPTIONS } from '../../config/options.js';
import { type Option, type OptionValues, type SettingName, textOf, variableOf } from '../../config/value-types.js';
import type { ManagerOrder, Provisioner } from '../../operations/healing/provisioner.js';
import { runOrder } from './command.js';
import { postOrder } from './http-hook.js';

/**
 * Maximum number of output characters to report. They must fit in an operation's detail together with the exit status.
 */
export const MAX_CHARACTERS = 140;

/**
 * Builds a one-line operation detail from the outcome (`how`) and the start or end of the output (`said`). Redacts
 * `secrets`, because anyone with access to the log or the operations can read the result.
 */
function detailOf(how: string, said: string, part: 'start' | 'end', secrets: readonly string[]): string {
  // Redact the longest first, since a new secret may start with the old one.
  const longestFirst = secrets.toSorted((a, b) => b.length - a.length);
  const safe = longestFirst.reduce((text, secret) => text.replaceAll(secret, '(secret)'), said);
  const line = [...printable(safe.trim().replace(/\s+/g, ' '))];
  if (line.length === 0) return how;
  if (line.length <= MAX_CHARACTERS) return `${how}: ${line.join('')}`;
  return part === 'end'
    ? `${how}: …${line.slice(-MAX_CHARACTERS).join('')}`
    : `${how}: ${line.slice(0, MAX_CHARACTERS).join('')}…`;
}

/**
 * Variables that the command doesn't inherit: this node's own configuration, including its secrets, and npm's
 * variables, which would make the new process exit together with npm.
 */
const OWN = /^(REPRAM|npm)_/;

/** The settings that all managers of a group share, besides the group's name and size. */
const SHARED = [
  'enclave',
  'cluster',
  'network',
  'alsoAcceptUnsigned',
  'joinPolicy',
  'maxMessageAgeMs',
  'clientTokensFile',
  'protectMetrics',
  'allowFrom',
  'allowOrigins',
  'tlsCertFile',
  'tlsKeyFile',
  'tlsCaFile',
  'tlsMode',
  'replication',
  'minTtlSeconds',
  'maxTtlSeconds',
  'profile',
  'removeDeadAfterMs',
  'healAfterMs',
  'healTimeoutMs',
  'healCommand',
  'healUrl',
] as const satisfies readonly SettingName[];

/** Returns the environment variable for a setting, or nothing if the setting is unset or has its default value. */
function variable<Name extends (typeof SHARED)[number]>(name: Name, value: OptionValues[Name]): NodeJS.ProcessEnv {
  const option: Option<OptionValues[Name]> = OPTIONS[name];
  if (value === undefined || value === option.fallback) return {};
  return { [variableOf(option)]: textOf(option.type, value as Exclude<OptionValues[Name], undefined>) };
}

/**
 * Builds the command's environment: the inherited variables plus everything a new manager needs to join the cluster,
 * fill its slot and start other managers. Only the first additional secret is passed on, because the variable holds
 * just one.
 */
export function environmentFor(config: NodeConfig, order: ManagerOrder, own: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const { group, size, logicalId, peers, joinToken, start } = order;
  const [secret, otherSecret] = config.clusterSecrets;
  return {
    ...Object.fromEntries(Object.entries(own).filter(([name]) => !OWN.test(name))),
    ...Object.assign({}, ...SHARED.map((name) => variable(name, config[name]))),
    ...(config.isReplicationSet && { [variableOf(OPTIONS.replication)]: String(config.replication) }),
    [variableOf(OPTIONS.group)]: group,
    [variableOf(OPTIONS.groupSize)]: String(size),
    [variableOf(OPTIONS.logicalId)]: logicalId,
    [variableOf(OPTIONS.peers)]: textOf(OPTIONS.peers.type, peers),
    [variableOf(OPTIONS.joinToken)]: joinToken,
    [variableOf(OPTIONS.clusterSecret)]: secret,
    [variableOf(OPTIONS.alsoAcceptSecrets)]: otherSecret,
    [variableOf(OPTIONS.healToken)]: config.healToken,
    [variableOf(OPTIONS.adminToken)]: config.adminToken,
    [variableOf(OPTIONS.clientToken)]: config.clientToken,
    [variableOf(OPTIONS.healStart)]: start,
  };
}

/** Returns the configured provisioner, if any. */
export function createProvisioner(config: NodeConfig): Provisioner | undefined {
  const { healCommand: line, healUrl: url, healToken: token, healTimeoutMs: timeoutMs = HEAL_TIMEOUT_MS } = config;
  const secretsOf = ({ joinToken }: ManagerOrder): readonly string[] =>
    [...config.clusterSecrets, config.adminToken, config.clientToken, token, joinToken].filter(
      (secret) => secret !== undefined,
    );
  const detailAt = (part: 'start' | 'end') => (how: string, said: string, order: ManagerOrder) =>
    detailOf(how, said, part, secretsOf(order));
  if (line !== undefined) {
    const environment = (order: ManagerOrder) => environmentFor(config, order, process.env);
    return { run: (verb, order) => runOrder({ line, timeoutMs, environment, detail: detailAt('end') }, verb, order) };
  }
  if (url === undefined) return undefined;
  return { run: (verb, order) => postOrder({ url, token, timeoutMs, detail: detailAt('start') }, verb, order) };
}
