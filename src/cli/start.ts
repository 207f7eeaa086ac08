import { type Command, Option } from 'commander';
import type { NodeConfig, Origins } from '../config/node-config.js';
import { OPTIONS, SETTING_NAMES } from '../config/options.js';
import { type ConfigResult, printConfig, printConfigJson, resolveConfig } from '../config/resolve.js';
import { CONFIG_VARIABLE, type ConfigInput } from '../config/sources.js';
import { flagOf, formatDefault, GROUPS, type SettingName, variableOf } from '../config/value-types.js';
import { SECRET_FILE_VARIABLE, SECRET_VARIABLE } from '../contract/http-api.js';
import { readTextFile } from '../runtime/text.js';
import { joined } from './client-options.js';
import { EXIT, reportError } from './errors.js';
import { CliOption, pathOption } from './help/help.js';
import { type CliIo, endSoon, renderTable, type StoppableNode, say } from './io.js';
import { firstSignal } from './process-io.js';

function optionOf<Name extends SettingName>(name: Name): CliOption {
  const option = OPTIONS[name];
  const { type } = option;
  const value = type.isSwitch ? `[${type.placeholder}]` : `<${type.placeholder}>`;
  const fallback = formatDefault(option).replace(/^\((.*)\)$/, '$1');
  const cliOption = new CliOption(
    `${flagOf(option)} ${value}`,
    `${option.summary} [${variableOf(option)}; default: ${fallback}]`,
  ).completedWith(type.completion);
  cliOption.helpGroup(`${option.group}:`);
  if (type.isList) cliOption.argParser(joined);
  // `--no-page` is an option in its own right, not the negation of `--page`.
  cliOption.negate = false;
  return cliOption;
}

/** Adds all node options by group, plus `--config`, `--print-config` and `--json`. */
export function addNodeOptions(command: Command): void {
  for (const group of GROUPS) {
    for (const name of SETTING_NAMES) {
      const option = OPTIONS[name];
      if (option.group !== group || option.isSecret) continue;
      command.addOption(optionOf(name));
      if (option.type.isSwitch) command.addOption(new Option(`--no-${option.name}`).hideHelp());
    }
  }
  // Secrets can't be passed as flags. Declare them as hidden flags anyway, so that the error can explain why.
  for (const option of SETTING_NAMES.map((name) => OPTIONS[name])) {
    if (option.isSecret) command.addOption(new Option(`${flagOf(option)} [secret]`).hideHelp());
  }
  command.addOption(
    pathOption('--config <file>', `TOML config file, with option names in snake_case [${CONFIG_VARIABLE}]`).helpGroup(
      'Configuration:',
    ),
  );
  const print = new Option('--print-config', "Print each option's value and source, then exit");
  command.addOption(print.helpGroup('Configuration:'));
  command.addOption(new Option('--json', 'Use JSON for --print-config').helpGroup('Configuration:'));
}

/** Returns the flags that were set, keyed by option name as `resolveConfig` expects. */
export function givenFlags(command: Command): ConfigInput['flags'] {
  const flags: Record<string, string | boolean> = {};
  for (const option of command.options) {
    const value: unknown = command.getOptionValue(option.attributeName());
    const name = option.negate ? option.name().replace(/^no-/, '') : option.name();
    if (typeof value === 'string' || typeof value === 'boolean') flags[name] = value;
  }
  return flags;
}

export interface StartFlags {
  readonly printConfig?: true;
  readonly json?: true;
}

/**
 * Extra time a node gets to stop after its drain timeout, in milliseconds. After that, the process is forced to exit.
 */
const GRACE_MS = 2000;

function describeConfig(io: CliIo, config: NodeConfig, origins: Origins, json: boolean): string {
  if (json) return `${printConfigJson(config, origins)}\n`;
  const rows = printConfig(config, origins).map(({ name, text, source }) => [name, text, source]);
  return renderTable(io.stdout, ['OPTION', { name: 'VALUE', wraps: true }, { name: 'SOURCE', wraps: true }], rows);
}

async function stopNode(io: CliIo, node: StoppableNode, drainTimeoutMs: number): Promise<number> {
  const watchdog = setTimeout(() => {
    void say(io, 'timed out waiting for the node to stop');
    io.exit(EXIT.failure);
  }, drainTimeoutMs + GRACE_MS);
  try {
    await node.stop();
    return (node.leftBehind ?? 0) > 0 ? EXIT.leftBehind : EXIT.ok;
  } catch (error) {
    return reportError(io, error);
  } finally {
    clearTimeout(watchdog);
  }
}

/**
 * `start`: runs a node until a signal arrives, an operator stops it, or it fails to join its network. A signal during
 * startup takes effect once the node has started.
 */
export async function runStart(io: CliIo, flags: StartFlags, nodeFlags: ConfigInput['flags']): Promise<number> {
  return endSoon(io, await run(io, flags, nodeFlags).catch((error) => reportError(io, error)));
}

async function run(io: CliIo, flags: StartFlags, nodeFlags: ConfigInput['flags']): Promise<number> {
  const secret = [SECRET_VARIABLE, SECRET_FILE_VARIABLE].find((name) => io.env[name] !== undefined);
  if (secret !== undefined) {
    void say(io, `warning: ignoring ${secret}: only clients encrypt, so keep the secret away from nodes`);
  }
  const input = { flags: nodeFlags, env: io.env, readFile: readTextFile };
  return runConfigured(io, flags, resolveConfig(input));
}

/**
 * Runs a node with a resolved configuration. Prints the errors instead if the configuration is invalid, or the
 * configuration itself with `--print-config`.
 *
 * @param use is called while the node is still starting. The node stops when the returned promise resolves, so
 * `use` must handle signals itself.
 */
export async function runConfigured(
  io: CliIo,
  flags: StartFlags,
  result: ConfigResult,
  use?: (node: Promise<StoppableNode>, config: NodeConfig) => Promise<void>,
): Promise<number> {
  for (const warning of result.warnings) void say(io, `warning: ${warning}`);
  if (!result.ok) {
    for (const problem of result.problems) void say(io, problem);
    return result.isTemporary ? EXIT.tryAgain : EXIT.badConfig;
  }
  const { config, origins } = result;
  if (flags.printConfig) {
    await io.checkStart(config);
    await io.stdout.write(describeConfig(io, config, origins, flags.json === true));
    return EXIT.ok;
  }
  const signalled = use ? undefined : firstSignal(io);
  const starting = io.startNode(config);
  const used = use?.(starting, config);
  const node = await starting;
  const { refused, stopped } = node;
  const endings = [signalled, stopped, used].filter((ending) => ending !== undefined);
  const asked = endings.map((ending) => ending.then(() => undefined));
  const refusal = await Promise.race([...asked, ...(refused ? [refused] : [])]);
  const code = await stopNode(io, node, config.drainTimeoutMs);
  return refusal === undefined ? code : reportError(io, refusal);
}
