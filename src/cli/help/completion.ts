import type { Command, Option } from 'commander';
import { printable } from '../../basics/text.js';
import { askAny, clientsOf } from '../api-clients.js';
import { EXIT } from '../errors.js';
import type { CliIo } from '../io.js';
import { CliOption, commandNamed, nodeOptionsOf } from './help.js';

export const SHELLS = ['bash', 'zsh', 'fish'] as const;
export type Shell = (typeof SHELLS)[number];

/**
 * Each script calls this program to get completions. The program prints one candidate per line, or `:file` or
 * `:directory` to let the shell complete a path. The bash script must work with bash 3.2, which some systems still
 * ship. A new Mac account has never run `compinit`, whose `-i` skips insecure directories instead of asking.
 */
const SCRIPTS: Readonly<Record<Shell, string>> = {
  bash: `# bash completion for repram-node: eval "$(repram-node completion bash)"
_repram_node() {
  local found current="$2"
  COMPREPLY=()
  while IFS= read -r found; do
    case "$found" in
      :file) COMPREPLY=($(compgen -f -- "$current")) ;;
      :directory) COMPREPLY=($(compgen -d -- "$current")) ;;
      *) COMPREPLY+=("$found") ;;
    esac
  done < <(repram-node completion bash "\${COMP_LINE:0:COMP_POINT}" 2>/dev/null)
}
complete -F _repram_node repram-node
`,
  zsh: `#compdef repram-node
# zsh completion for repram-node: source <(repram-node completion zsh)
_repram_node() {
  local -a found
  found=("\${(@f)$(repram-node completion zsh "\${(j: :)words[1,CURRENT-1]} $PREFIX" 2>/dev/null)}")
  case $found[1] in
    :*) compset -P 1 '--*=' ;|
    :file) _files ;;
    :directory) _files -/ ;;
    ?*) _describe 'repram-node' found ;;
  esac
}
if [ "$funcstack[1]" = _repram_node ]; then
  _repram_node "$@"
else
  (( $+functions[compdef] )) || { autoload -Uz compinit && compinit -i; }
  compdef _repram_node repram-node
fi
`,
  fish: `# fish completion for repram-node: repram-node completion fish | source
function __repram_node
  set -l found (repram-node completion fish (commandline -cp) 2>/dev/null)
  set -l typed (string match -r '^((?:--[^=]*=)?)(.*)' -- (commandline -ct))
  switch "$found[1]"
    case :file
      set found "$typed[2]"(__fish_complete_path "$typed[3]")
    case :directory
      set found "$typed[2]"(__fish_complete_directories "$typed[3]")
  end
  string join \\n -- $found
end
complete -c repram-node -f -a '(__repram_node)'
`,
};

/** A completion and its description. */
type Candidate = readonly [word: string, summary: string];

/** Formats a candidate for each shell. `typed` is the part of the word already entered. */
const FORMS: Readonly<Record<Shell, (candidate: Candidate, typed: string) => string>> = {
  // bash treats `:` and `=` as word boundaries.
  bash: ([word], typed) => word.slice(typed.search(/[^:=]*$/)).replace(/[^\w%+,./:=@-]/g, '\\$&'),
  zsh: ([word, summary]) => word.replace(/[\\:]/g, '\\$&') + (summary && `:${summary}`),
  fish: ([word, summary]) => `${word}\t${summary}`,
};

/** `completion`: prints the shell's completion script, or the completions for `line`. */
export async function runCompletion(
  io: CliIo,
  shell: Shell,
  line: string | undefined,
  program: Command,
): Promise<number> {
  if (line === undefined) {
    await io.stdout.write(SCRIPTS[shell]);
    return EXIT.ok;
  }
  const all = line.split(/(?<!\\)\s+/).map((word) => word.replace(/\\(.)/g, '$1'));
  // Skip any wrapper command, such as `sudo`.
  const words = all.slice(1 + Math.max(0, all.indexOf(program.name())));
  const typed = words.pop() ?? '';
  const found =
    words[0] === 'help' ? topicsOf(program, words.slice(1)) : await candidatesFor(io, program, words, typed);
  const lines =
    typeof found === 'string'
      ? [`:${found}`]
      : found.filter(([word]) => word.startsWith(typed)).map((candidate) => FORMS[shell](candidate, typed));
  await io.stdout.write(lines.map((text) => `${text}\n`).join(''));
  return EXIT.ok;
}

async function candidatesFor(
  io: CliIo,
  program: Command,
  words: readonly string[],
  typed: string,
): Promise<readonly Candidate[] | 'file' | 'directory'> {
  const chosen = commandNamed(program, words[0]);
  const command = chosen?.commands.find((part) => part.name() === words[1]) ?? chosen ?? program;
  if (words.includes('--')) return argumentsAfterDashes(io, command, words, typed);
  const options = [
    ...command.createHelp().visibleOptions(command),
    ...(command === program ? nodeOptionsOf(program) : []),
  ];
  const [flag = '', value] = typed.startsWith('--') ? typed.split('=', 2) : [];
  const given = value === undefined ? (words.at(-1) ?? '') : flag;
  const option = options.find(({ long, short }) => long === given || short === given);
  const completion = option instanceof CliOption ? option.completion : option?.argChoices;
  if (option?.required || completion !== undefined) {
    if (typeof completion === 'string') return completion;
    return (completion ?? []).map((word) => [value === undefined ? word : `${flag}=${word}`, '']);
  }
  if (typed.startsWith('-')) return options.flatMap(flagsOf);
  const [argument] = command.registeredArguments;
  if (argument?.name() === 'key') return keysFrom(io, words, typed);
  if (argument?.argChoices !== undefined) return argument.argChoices.map((word) => [word, '']);
  return commandsOf(command);
}

/** In `claim` and `keep`, the words after `--` are a command to run. */
async function argumentsAfterDashes(
  io: CliIo,
  { registeredArguments }: Command,
  words: readonly string[],
  typed: string,
): Promise<readonly Candidate[] | 'file'> {
  const names = registeredArguments.map((argument) => argument.name());
  return names[0] === 'key' && !names.includes('command') ? keysFrom(io, words, typed) : 'file';
}

function topicsOf(command: Command | undefined, [word, ...rest]: readonly string[]): readonly Candidate[] {
  if (command === undefined) return [];
  return word === undefined ? commandsOf(command) : topicsOf(commandNamed(command, word), rest);
}

function commandsOf(command: Command): readonly Candidate[] {
  const commands = command.createHelp().visibleCommands(command);
  return commands.map((part) => [part.name(), part.summary() || part.description()]);
}

function flagsOf({ long, short, description }: Option): readonly Candidate[] {
  const summary = description.replace(/ \[[^\]]*\]$/, '');
  return [short, long].flatMap((flag): Candidate[] => (flag === undefined ? [] : [[flag, summary]]));
}

/**
 * Fetches matching keys from the node in the line's `--url`. The timeout is short because the user is waiting. If no
 * node responds, nothing is completed.
 */
async function keysFrom(io: CliIo, words: readonly string[], prefix: string): Promise<readonly Candidate[]> {
  const [, url] = /(?:^| )--url[= ](\S+)/.exec(words.join(' ')) ?? [];
  const clients = clientsOf(io, { timeout: 1000, ...(url !== undefined && { url }) });
  const { keys } = await askAny(clients, (client) => client.keys({ prefix, limit: 200 }));
  return keys.filter((key) => printable(key) === key).map((key) => [key, '']);
}
