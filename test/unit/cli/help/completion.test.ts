import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';
import type { Shell } from '../../../../src/cli/help/completion.js';
import type { HttpCall } from '../../../../src/node/api-client/http-call.js';
import { OPTIONS, SETTING_NAMES } from '../../../../src/node/config/options.js';
import { flagOf } from '../../../../src/node/config/value-types.js';
import { COMMANDS, jsonAnswer, run } from '../harness.js';

const keys = ['notes/1', 'notes/a b', 'user:1', 'user:2', 'user:\n'];
const node = {
  answer: ({ path }: HttpCall) =>
    jsonAnswer({
      keys: keys.filter((key) => key.startsWith(new URLSearchParams(path.split('?')[1]).get('prefix') ?? '')),
    }),
};

async function completed(shell: Shell, line: string): Promise<readonly string[]> {
  const { code, stdout } = await run(node, 'completion', shell, `sudo repram-node ${line}`);
  expect(code).toBe(0);
  return stdout.split('\n').slice(0, -1);
}

test('offers every command, and every flag except those for secrets', async () => {
  expect(await completed('bash', '')).toEqual(expect.arrayContaining([...COMMANDS, 'help']));
  const flags = await completed('bash', '--');
  for (const option of SETTING_NAMES.map((name) => OPTIONS[name])) {
    expect([option.name, flags.includes(flagOf(option))]).toEqual([option.name, !option.isSecret]);
  }
});

test.each([
  ['st', ['start', 'status']],
  ['--log-f', ['--log-format']],
  ['--log-format ', ['auto', 'json', 'pretty']],
  ['--log-format=j', ['json']],
  ['start --network pr', ['private']],
  ['--http-port 1 --net', ['--network']],
  ['--config ', [':file']],
  ['--cache-dir ', [':directory']],
  ['get k --me', ['--meta']],
  ['get --ttl', []],
  ['put --ttl ', []],
  ['completion b', ['bash']],
  ['omega s', ['sign', 'show', 'serve']],
  ['omega sign --key', ['--key-file']],
  ['get no', ['notes/1', 'notes/a\\ b']],
  ['get notes/a\\ ', ['notes/a\\ b']],
  ['exists user:', ['1', '2']],
  ['claim notes/1', ['notes/1']],
  ['claim notes/1 -- ./job.sh --t', [':file']],
])('completes %j to %j in bash', async (line, expected) => {
  expect(await completed('bash', line)).toEqual(expected);
});

test('offers whole words with descriptions in zsh and fish', async () => {
  expect(await completed('zsh', 'exists user:')).toEqual(['user\\:1', 'user\\:2']);
  expect(await completed('zsh', 'get k -m')).toEqual(['-m:Print the size, creation time, TTL and ETag to stderr']);
  expect(await completed('fish', 'sta')).toEqual([
    'start\tStart a node (default)',
    'status\tShow the status of a node and its cluster',
  ]);
});

test('completes keys from the node given on the command line', async () => {
  const { calls } = await run(node, 'completion', 'bash', 'repram-node get --url http://h:1 no');
  expect(calls).toMatchObject([{ origin: 'http://h:1', path: '/v1/keys?prefix=no&limit=200' }]);
});

/** A stub for the program. It prints its arguments to stderr and offers two words. */
const PROGRAM = 'repram-node() { echo "$*" >&2; printf \'north\\nnotes\\n\'; }';

test.for<[Shell, string]>([
  [
    'bash',
    `${PROGRAM}; COMP_LINE='repram-node get no' COMP_POINT=18; _repram_node repram-node no get; printf '%s\\n' "\${COMPREPLY[@]}"`,
  ],
  [
    'zsh',
    `${PROGRAM}; _describe() { printf '%s\\n' $found }; words=(repram-node get no) CURRENT=3 PREFIX=no; _repram_node`,
  ],
  ['fish', "function repram-node; echo $argv >&2; printf 'north\\nnotes\\n'; end; complete -C 'repram-node get no'"],
])('the %s script calls the program for completions', async ([shell, call], { skip }) => {
  skip(spawnSync(shell, ['--version']).status !== 0, `${shell} is not installed`);
  const { stdout: script } = await run({}, 'completion', shell);
  const before = shell === 'zsh' ? 'compdef() { }' : '';
  // Match fish 4, which treats a question mark as a literal.
  const options = shell === 'fish' ? ['--features', 'qmark-noglob'] : [];
  const program = [before, script.replace('2>/dev/null', ''), call].join('\n');
  const ran = spawnSync(shell, [...options, '-c', program], { encoding: 'utf8' });
  expect(ran).toMatchObject({
    status: 0,
    stdout: 'north\nnotes\n',
    // fish also prints a warning here if it has no home directory.
    stderr: expect.stringContaining(`completion ${shell} repram-node get no\n`),
  });
});

test('fish completes a file path after an equals sign', async ({ skip }) => {
  const shell: Shell = 'fish';
  skip(spawnSync(shell, ['--version']).status !== 0, `${shell} is not installed`);
  const { stdout: script } = await run({}, 'completion', shell);
  const call = "function repram-node; echo :file; end; complete -C 'repram-node --config=./package-l'";
  const ran = spawnSync(shell, ['-c', `${script}\n${call}`], { encoding: 'utf8' });
  expect(ran.stdout).toBe('--config=./package-lock.json\n');
});

test('the man page covers commands and options, and has no accidental roff requests', async () => {
  const { code, stdout } = await run({}, 'man');
  expect(code).toBe(0);
  for (const command of COMMANDS)
    if (command !== 'start') expect(stdout).toContain(`.SS ${command.replace('-', '\\-')}\n`);
  for (const flag of ['\\-\\-http\\-port', '\\-\\-consistency', '\\-\\-print\\-config']) expect(stdout).toContain(flag);
  const requests = stdout.split('\n').filter((line) => /^[.']/.test(line));
  expect(requests.filter((line) => !/^\.(TH|SH|SS|TP|PP|B|br|nf|fi)\b/.test(line))).toEqual([]);
});
