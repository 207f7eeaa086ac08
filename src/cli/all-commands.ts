import { Argument, Command, InvalidArgumentError, Option } from 'commander';
import { isNodeEventKind, NODE_EVENT_KINDS, type NodeEventKind } from '../api/events/node-event.js';
import { didYouMean } from '../config/similar-names.js';
import { FOLLOW_VARIABLE, RELEASE_VARIABLE } from '../config/variables.js';
import { quoted } from '../runtime/text.js';
import { addClientOptions, joined, timeoutOption, upTo } from './client-options.js';
import { addOperators } from './cluster/operator-commands.js';
import { usageError } from './errors.js';
import type { HealthyFlags } from './healthy.js';
import { SHELLS, type Shell } from './help/completion.js';
import { CliOption, commandNamed, pathOption } from './help/help.js';
import { type CliIo, type Finish, type Lazily, lazyActions } from './io.js';
import type { McpFlags } from './mcp/run-mcp.js';
import { addOmega } from './omega-commands.js';
import { addNodeOptions, givenFlags, runStart, type StartFlags } from './start.js';
import { writingUrlFile } from './url-file.js';
import { addValues } from './values/value-commands.js';

function refuseExtraWords(program: Command, words: readonly string[]): void {
  const [word] = words;
  if (word === undefined) return;
  const names = program.commands.map((command) => command.name());
  const problem = commandNamed(program, word)
    ? `the command ${quoted(word)} must come before any flags`
    : `unknown command ${quoted(word)}${didYouMean(word, names)}`;
  throw usageError(problem);
}

function kinds(text: string, previous: readonly NodeEventKind[] = []): readonly NodeEventKind[] {
  const names = text.split(',').map((name) => name.trim());
  const unknown = names.find((name) => !isNodeEventKind(name));
  if (unknown !== undefined) {
    const hint = didYouMean(unknown, NODE_EVENT_KINDS);
    throw new InvalidArgumentError(`Expected one or more of ${NODE_EVENT_KINDS.join(', ')}${hint}`);
  }
  return [...previous, ...names.filter(isNodeEventKind)];
}

function addStart(program: Command, io: CliIo, finish: Finish): void {
  const start = program.command('start', { isDefault: true }).description('Start a node (default)');
  addNodeOptions(start);
  start.allowExcessArguments().action(async (flags: StartFlags, command: Command) => {
    refuseExtraWords(program, command.args);
    finish(await runStart(writingUrlFile(io), flags, givenFlags(command)));
  });
}

function addWatching(program: Command, lazily: Lazily): void {
  const status = program.command('status').description('Show the status of a node and its cluster');
  status.option('-a, --all', 'Show every field on a terminal too');
  status.addOption(new Option('--header', 'Print the column names first: FIELD and VALUE').conflicts('json'));
  status.action(lazily(async () => (await import('./cluster/status.js')).runStatus));

  const peers = program.command('peers').description("List a node's peers and the attached nodes");
  peers.action(lazily(async () => (await import('./cluster/status.js')).runPeers));

  const watch = program.command('watch').description('Stream membership events or key changes');
  const only = new CliOption('-k, --kinds <kinds>', 'Show only these event kinds (comma-separated)');
  watch.addOption(only.argParser(kinds).completedWith(NODE_EVENT_KINDS));
  watch.addOption(new Option('--keys [prefix]', 'Watch key changes instead of membership events').conflicts('kinds'));
  watch.action(lazily(async () => (await import('./values/watch.js')).runWatch));

  for (const command of [status, peers, watch]) addClientOptions(command);
}

/** `mcp` accepts all node options but hides them, because the help for `start` lists them. */
function addMcp(program: Command, io: CliIo, finish: Finish): void {
  const mcp = program.command('mcp').description('Run an MCP server for agents over stdio');
  addNodeOptions(mcp);
  for (const option of mcp.options) option.hideHelp();
  mcp.option(
    '--follow <prefix>',
    `Read the keys with this prefix from a local copy (repeatable) [${FOLLOW_VARIABLE}]`,
    (prefix, previous: readonly string[] = []) => [...previous, prefix],
  );
  mcp.option('--release-on-exit', `Release this process's locks and tasks when it ends [${RELEASE_VARIABLE}]`);
  const entry = new Option('--print-client-config', "Print the entry for a desktop app's configuration, then exit");
  mcp.addOption(entry.conflicts('printConfig'));
  mcp.action(async (flags: McpFlags, command: Command) =>
    finish(await (await import('./mcp/run-mcp.js')).runMcp(io, flags, givenFlags(command))),
  );
}

/** `healthy` accepts the node's options too, and hides all but `--config`. */
function addHealthy(program: Command, io: CliIo, finish: Finish): void {
  const healthy = program.command('healthy').description('Check that the node on this machine is alive');
  const node = new Command();
  addNodeOptions(node);
  for (const option of node.options) {
    if (option.long === '--print-config' || option.long === '--json') continue;
    healthy.addOption(option.hideHelp(option.long !== '--config'));
  }
  healthy.option('--ready', 'Also require that the node is ready').addOption(timeoutOption());
  healthy.action(async (flags: HealthyFlags, command: Command) => {
    const { ready: _, ...nodeFlags } = givenFlags(command);
    finish(await (await import('./healthy.js')).runHealthy(io, flags, nodeFlags));
  });
}

function addTls(program: Command, lazily: Lazily): void {
  const tls = program.command('tls').description('Create TLS certificates for a cluster').helpCommand(false);
  const init = tls.command('init').description('Create a private CA and a certificate and key for each node');
  const nodes =
    "Each node's --address; add extra names with +, as in a+10.0.0.1; *.example.org is allowed (repeatable)";
  init.requiredOption('--nodes <host,…>', nodes, joined);
  init.addOption(pathOption('-o, --out <directory>', 'Output directory').default('tls'));
  init.addOption(pathOption('--ca-dir <directory>', 'Reuse the CA in this directory'));
  // 825 days is the longest validity that Apple systems accept from a private CA.
  init.option('--days <count>', 'Validity of the node certificates, in days', upTo(3650), 825);
  init.action(lazily(async () => (await import('./tls/tls-init.js')).runTlsInit));
}

function addManuals(program: Command, io: CliIo, finish: Finish): void {
  const completion = program.command('completion').description('Print a shell completion script');
  completion.addArgument(new Argument('<shell>', 'Shell to generate the script for').choices(SHELLS));
  completion.argument('[line]', 'Command line to complete (used by the script)');
  completion.action(async (shell: Shell, line: string | undefined) =>
    finish(await (await import('./help/completion.js')).runCompletion(io, shell, line, program)),
  );

  program
    .command('man')
    .description('Print the manual page')
    .action(async () => finish(await (await import('./help/man-page.js')).runMan(io, program)));
}

/** Adds every command. Their implementations are loaded lazily, so client code doesn't slow down a node's start. */
export function addCommands(program: Command, io: CliIo, finish: Finish): void {
  const lazily = lazyActions(io, finish);
  program.commandsGroup('Run a node:');
  addStart(program, io, finish);
  addMcp(program, io, finish);
  program.commandsGroup('Use values:');
  addValues(program, lazily);
  program.commandsGroup('Monitor:');
  addWatching(program, lazily);
  addHealthy(program, io, finish);
  program.commandsGroup('Operate a cluster:');
  addOperators(program, lazily);
  addOmega(program, lazily);
  addTls(program, lazily);
  program.commandsGroup('Get help:');
  addManuals(program, io, finish);
  program.helpCommand('help [command...]', 'Show help for a command');
}
