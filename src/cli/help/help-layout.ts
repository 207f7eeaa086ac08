import { type Command, Help, type HelpConfiguration } from 'commander';
import { styled, wrapped } from '../terminal.js';
import { widthOf } from '../text-width.js';
import { COMMON_NODE_FLAGS, EXAMPLES } from './help.js';

const INDENT = '  ';
const GAP = '  ';
/** If fewer columns are left beside a term, its description goes on the next line. */
const MIN_DESCRIPTION = 30;

function columnsIn({ helpWidth = 80 }: Help): number {
  return helpWidth;
}

function indented(indent: string, text: string, columns: number): string[] {
  return wrapped(text, columns - indent.length).map((line) => indent + line);
}

/** Formats an option, argument or command with its description. */
function formatItem(term: string, termWidth: number, description: string, help: Help): string {
  const columns = columnsIn(help);
  const head = INDENT + term.padEnd(termWidth) + GAP;
  if (columns - head.length < MIN_DESCRIPTION) {
    return [INDENT + term, ...indented(INDENT.repeat(3), description, columns)].join('\n');
  }
  const text = indented(' '.repeat(head.length), description, columns).join('\n');
  return (head + text.trimStart()).trimEnd();
}

/** A line continuation doesn't work inside single quotes, so a quoted string counts as one word. */
const SHELL_WORD = /\s*(?:'[^']*'|\S)+/g;

/** Breaks a long command with backslashes, so that it still works when it is pasted. */
function commandLines(command: string, columns: number): string {
  if (widthOf(INDENT + command) <= columns) return INDENT + command;
  const next = INDENT.repeat(2);
  return INDENT + wrapped(command, columns - next.length - ' \\'.length, SHELL_WORD).join(` \\\n${next}`);
}

/** A subcommand gets the examples that use it from its parent's entry, and a pointer to the parent's notes. */
function entryOf(command: Command): string | undefined {
  if (!command.parent?.parent) return EXAMPLES[command.name()];
  const parent = command.parent.name();
  const [examples = '', ...notes] = EXAMPLES[parent]?.split('\n\n') ?? [];
  const own = examples
    .split('\n')
    .filter((line) => `${line} `.startsWith(`  repram-node ${parent} ${command.name()} `));
  if (own.length === 0) return undefined;
  return ['Examples:', ...own, ...(notes.length === 0 ? [] : [`\nSee also "repram-node help ${parent}".`])].join('\n');
}

/** Fits a command's entry in `EXAMPLES` to the terminal. Returns the examples, and then one paragraph per note. */
function examplesOf(command: Command, help: Help): readonly string[] {
  const text = entryOf(command);
  if (text === undefined) return [];
  const columns = columnsIn(help);
  const [examples = '', ...notes] = text.trim().split('\n\n');
  const [title = '', ...lines] = examples.split('\n');
  return [
    [help.styleTitle(title), ...lines.map((line) => commandLines(line.trim(), columns))],
    ...notes.map((note) => wrapped(note.replaceAll('\n', ' '), columns)),
  ].map((paragraph) => paragraph.join('\n'));
}

/** The main help starts with its examples and commands. A command's own help starts with its arguments and options. */
function formatHelp(command: Command, help: Help): string {
  const sections = Help.prototype.formatHelp.call(help, command, help).trimEnd().split('\n\n');
  const extras = examplesOf(command, help);
  if (command.parent) return `${[...sections, ...extras].join('\n\n')}\n`;
  const [usage, description, options, ...commands] = sections;
  const [examples, ...notes] = extras;
  return `${[usage, description, examples, ...commands, options, ...notes].join('\n\n')}\n`;
}

/**
 * Lists only the node's common options. The others aren't marked as hidden, because the manual page, the completions
 * and the suggestions for a mistyped flag need them.
 */
function formatShortStartHelp(start: Command, help: Help): string {
  const options = COMMON_NODE_FLAGS.flatMap((flag) => start.options.filter(({ long }) => long === flag));
  const termWidth = Math.max(...options.map((option) => help.optionTerm(option).length));
  const items = options.map((option) => formatItem(help.optionTerm(option), termWidth, option.description, help));
  const sections = [
    `${help.styleTitle('Usage:')} ${help.styleUsage(help.commandUsage(start))}`,
    start.description(),
    [help.styleTitle('Common options:'), ...items].join('\n'),
    ...examplesOf(start, help),
    help.boxWrap('Run "repram-node start --help --all" for every option.', columnsIn(help)),
  ];
  return `${sections.join('\n\n')}\n`;
}

/** Replaces Commander's layout, which doesn't wrap examples, and wraps nothing on a narrow terminal. */
const FULL_LAYOUT: HelpConfiguration = {
  formatItem,
  boxWrap: (text, columns) => wrapped(text, columns).join('\n'),
  // Commander removes the style if the output has no colours.
  styleTitle: (title) => styled('bold', title),
  styleUsage(this: Help, usage) {
    const indent = ' '.repeat('Usage: '.length);
    return indented(indent, usage, columnsIn(this)).join('\n').trimStart();
  },
  // Each command's own help shows its arguments.
  subcommandTerm: (command) => command.name(),
  formatHelp,
};

/** Only `start` has so many options that its help leaves some out. */
const SHORT_LAYOUT: HelpConfiguration = {
  ...FULL_LAYOUT,
  formatHelp(command, help) {
    const isNodeStart = command.name() === 'start' && !command.parent?.parent;
    return isNodeStart ? formatShortStartHelp(command, help) : formatHelp(command, help);
  },
};

/** `--all` only modifies `--help`. It isn't an option of `start`, so `start --all` fails instead of starting a node. */
export function helpLayoutFor(args: readonly string[]): HelpConfiguration {
  return args.includes('--all') ? FULL_LAYOUT : SHORT_LAYOUT;
}
