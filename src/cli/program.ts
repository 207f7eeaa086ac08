import { Command, CommanderError } from 'commander';
import { didYouMean } from '../config/similar-names.js';
import { withoutSecrets } from '../contract/http-api.js';
import { quoted } from '../runtime/text.js';
import { VERSION } from '../runtime/version.js';
import { checkEncoding } from './argument-encoding.js';
import { asksForVersion, checkDashedWords } from './dashed-words.js';
import { DASH_ADVICE, EXIT, reportError, usageError } from './errors.js';
import { commandNamed, nodeOptionsOf } from './help/help.js';
import { helpLayoutFor } from './help/help-layout.js';
import { type CliIo, type Finish, lazyActions, say } from './io.js';
import { columnsOf } from './terminal.js';
import { addValues } from './values/value-commands.js';

/** Matches the flags shared by all client commands. */
const CLIENT_FLAG = /^--(url|timeout|json)(=|$)/;
/** Matches client flags whose value is the next argument. */
const WITH_VALUE = /^--(url|timeout)$/;

/**
 * Moves client flags from before the command name to just after it, because Commander only looks there. If a flag is
 * repeated later on the line, the later value wins.
 */
function commandFirst(program: Command, args: readonly string[]): readonly string[] {
  let at = 0;
  for (let word = args[at]; word !== undefined && CLIENT_FLAG.test(word); word = args[at]) {
    at += WITH_VALUE.test(word) ? 2 : 1;
  }
  const command = commandNamed(program, args[at]);
  if (command === undefined) return args;
  const hasSubcommand = command.commands.some((known) => known.name() === args[at + 1]);
  const end = at + (hasSubcommand ? 2 : 1);
  return [...args.slice(at, end), ...args.slice(0, at), ...args.slice(end)];
}

/**
 * Turns `help nodes rm` into `nodes rm --help`. Commander's help command knows only one level, doesn't mention an
 * unknown command, and takes its exit code from `process.exitCode`.
 */
function withHelpFlag(program: Command, args: readonly string[]): readonly string[] {
  if (args[0] !== 'help') return args;
  const path: string[] = [];
  let command = program;
  for (const word of args.slice(1)) {
    if (word === '--all') continue;
    if (word === 'help' || word.startsWith('-') || command.commands.length === 0) break;
    path.push(word);
    const next = commandNamed(command, word);
    if (next === undefined) {
      const names = command.commands.map((known) => known.name());
      const hint = command === program ? didYouMean(word, names) : `; expected one of ${names.join(', ')}`;
      throw usageError(`unknown command ${quoted(path.join(' '))}${hint}`);
    }
    command = next;
  }
  return [...path, '--help'];
}

/** Adds `start` before a node option, so that `--peers HOST --help` shows the node's options. */
function namingStart(program: Command, args: readonly string[]): readonly string[] {
  const [flag] = args[0]?.split('=') ?? [];
  return nodeOptionsOf(program).some(({ long }) => long === flag) ? ['start', ...args] : args;
}

/**
 * Adds the `--` before the command that `claim`, `keep` or `work` runs, so that the command keeps its flags.
 * Commander's `passThroughOptions` would also pass on our own options after the key or queue.
 */
function separatingCommand({ commands }: Command, args: readonly string[]): readonly string[] {
  const runner = commands.find((known) => known.name() === args[0]);
  const ownOperands = runner?.registeredArguments.findIndex((argument) => argument.name() === 'command') ?? -1;
  if (runner === undefined || ownOperands < 1) return args;
  let at = 1;
  let operands = 0;
  for (; ; at++) {
    const word = args[at];
    if (word === '--') refuseEarlyDashes(runner, operands, ownOperands);
    if (word === undefined || word === '--') return args;
    if (runner.options.some(({ short, long, required }) => required && [short, long].includes(word))) at++;
    else if (!/^-\D/.test(word) && ++operands > ownOperands) break;
  }
  const ours = args.slice(0, at);
  const theirs = args.slice(at);
  const unclear = runner.options.find(({ long }) => theirs.some((word) => word.split('=')[0] === long));
  if (unclear === undefined) return [...ours, '--', ...theirs];
  const advice = `put the options of ${runner.name()} first, then --, then the command`;
  throw usageError(`cannot tell if ${unclear.long} belongs to the command: ${advice}`);
}

/** `keep KEY -- ./server` would store the command's name instead of running it. */
function refuseEarlyDashes(runner: Command, operands: number, needed: number): void {
  if (operands > 0 && operands < needed)
    throw usageError(`missing ${runner.registeredArguments[operands]?.name()} before --; ${DASH_ADVICE}`);
}

/** Scripts run the value commands in loops, so those don't load the other commands and the node's options. */
async function programFor(args: readonly string[], io: CliIo, finish: Finish): Promise<Command> {
  const values = emptyProgram(args, io);
  addValues(values, lazyActions(io, finish));
  if (values.commands.some((command) => command.name() === args[0])) return values;
  const { addCommands } = await import('./all-commands.js');
  const program = emptyProgram(args, io);
  addCommands(program, io, finish);
  return program;
}

/** Commander throws `CommanderError` instead of exiting. */
function emptyProgram(args: readonly string[], io: CliIo): Command {
  const program = new Command('repram-node').description(
    'A peer-to-peer in-memory key-value store whose values expire.',
  );
  program.version(VERSION, '-V, --version', 'Print the version').exitOverride();
  // Otherwise -V would count anywhere on the line, even as another option's value.
  program.enablePositionalOptions();
  program.helpOption('-h, --help', 'Show help').usage('[command] [options]');
  program.showHelpAfterError('(run with --help for usage)');
  program.configureOutput({
    writeOut: (text) => void io.stdout.write(text),
    writeErr: (text) => void io.stderr.write(text),
    outputError: (text, write) => write(withoutSecrets(text).replace(/^error: /, 'repram-node: ')),
    getOutHelpWidth: () => columnsOf(io.stdout),
    getErrHelpWidth: () => columnsOf(io.stderr),
    getOutHasColors: () => io.stdout.hasColors === true,
    getErrHasColors: () => io.stderr.hasColors === true,
  });
  program.configureHelp(helpLayoutFor(args));

  return program;
}

/** Runs the CLI and returns the exit code. `args` excludes the interpreter and script paths. Never rejects. */
export async function runCli(args: readonly string[], io: CliIo): Promise<number> {
  try {
    const code = await runCommand(args, io);
    // Flush writes that weren't awaited, so that their errors are noticed.
    await io.stdout.write('');
    if (io.stdout.failure !== undefined) throw io.stdout.failure;
    return code;
  } catch (error) {
    return reportError(io, error, wantsJson(args), givenUrl(args), args[0]);
  }
}

/** Returns the last `--url`, for the commands that an error advises. */
function givenUrl(args: readonly string[]): string | undefined {
  const own = args.includes('--') ? args.slice(0, args.indexOf('--')) : args;
  const url = own.findLast((word, at) => own[at - 1] === '--url' || word.startsWith('--url='));
  return url && withoutSecrets(url.replace(/^--url=/, ''));
}

function wantsJson(args: readonly string[]): boolean {
  return args.find((word) => word === '--json' || word === '--') === '--json';
}

async function runCommand(args: readonly string[], io: CliIo): Promise<number> {
  checkEncoding(args, io.env);
  let code: number = EXIT.ok;
  const program = await programFor(args, io, (result) => {
    code = result;
  });
  const words = separatingCommand(program, namingStart(program, commandFirst(program, withHelpFlag(program, args))));
  // Docker reserves exit code 2 in health checks.
  const usage = words[0] === 'healthy' ? EXIT.failure : EXIT.usage;
  const advice = checkDashedWords(program, words);
  try {
    await program.parseAsync(advice === undefined && asksForVersion(program, words) ? ['--version'] : words, {
      from: 'user',
    });
    return code;
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    // Commander has already printed its error message, the help or the version.
    if (advice !== undefined) await say(io, advice);
    return error.exitCode === 0 && advice === undefined ? EXIT.ok : usage;
  }
}
