import { PassThrough } from 'node:stream';
import { stripVTControlCharacters } from 'node:util';
import { describe, expect, test } from 'vitest';
import { textLines } from '../../../src/cli/cluster/operation-view.js';
import { EXAMPLES } from '../../../src/cli/help/help.js';
import { renderTable } from '../../../src/cli/io.js';
import { outputOf } from '../../../src/cli/process-io.js';
import { OPTIONS } from '../../../src/config/options.js';
import { flagOf } from '../../../src/config/value-types.js';
import { COMMANDS, FakeWorld, run } from './harness.js';

const red = (text: string) => `\u001b[31m${text}\u001b[39m`;
const green = (text: string) => `\u001b[32m${text}\u001b[39m`;

describe('the help', () => {
  const topics = [
    [],
    ...COMMANDS.map((command) => [command]),
    ['start', '--all'],
    ['migrate', 'start'],
    ['omega', 'serve'],
  ];

  test.each([50, 80])('fits %i columns, except for single words that are longer', async (columns) => {
    for (const topic of topics) {
      const { stdout } = await run({ tty: true, screen: { columns } }, ...topic, '--help');
      const long = stdout.split('\n').filter((line) => line.length > columns);
      expect(long.filter((line) => !/^ *(\S+|'[^']*')( \\)?$/.test(line))).toEqual([]);
    }
  });

  test('breaks a long example with backslashes, and never inside single quotes', async () => {
    const { stdout } = await run({ tty: true, screen: { columns: 40 } }, 'claim', '--help');
    const example = EXAMPLES['claim']?.split('\n').find((line) => line.includes("'"));
    expect(stdout.replace(/ \\\n +/g, ' ')).toContain(example);
    expect(stdout).toContain(`'echo "number $REPRAM_FENCE" && make deploy'`);
  });

  test('has bold headings only if the output shows colours', async () => {
    const plain = await run({ tty: true }, '--help');
    const bold = await run({ tty: true, screen: { hasColors: true } }, '--help');
    expect(bold.stdout).not.toBe(plain.stdout);
    expect(stripVTControlCharacters(bold.stdout)).toBe(plain.stdout);
  });
});

test('the man page and the completions list every node option', async () => {
  const man = (await run({}, 'man')).stdout.replaceAll('\\-', '-');
  const offered = (await run({}, 'completion', 'bash', 'repram-node --')).stdout.split('\n');
  for (const option of Object.values(OPTIONS).filter(({ isSecret }) => !isSecret)) {
    expect(man).toContain(`.B ${flagOf(option)} `);
    expect(offered).toContain(flagOf(option));
  }
});

describe('a table on a terminal', () => {
  const { stdout } = new FakeWorld({ tty: true, screen: { columns: 30, hasColors: true } });

  test('colours only the states, and stays aligned', () => {
    const rows = [
      ['dead', 'alive', 'now'],
      ['b', 'dead', 'never'],
    ];
    expect(renderTable(stdout, ['ID', 'STATE', 'HEARD'], rows)).toBe(
      `ID    STATE  HEARD\ndead  ${green('alive')}  now\nb     ${red('dead')}   never\n`,
    );
  });

  test('wraps a long value within its column', () => {
    expect(renderTable(stdout, undefined, [['status', 'no quorum: b and c are down; writes return 202']])).toBe(
      `status  ${red('no quorum')}: b and c are\n        down; writes return\n        202\n`,
    );
  });
});

describe('an operation', () => {
  const steps = [
    { name: 'one', state: 'done', detail: '\u001b[31m' },
    { name: 'two', state: 'failed', detail: '' },
  ];
  const operation = {
    id: 't',
    kind: 'k',
    target: 'dead',
    state: 'failed',
    steps,
    by: 'a',
    began_at: '',
    changed_at: '',
  };

  test('colours its marks and its result on a terminal, and escapes text from the network', async () => {
    const written: unknown[] = [];
    const { stdout } = new FakeWorld({ tty: true, screen: { hasColors: true } });
    const write = async (chunk: unknown) => void written.push(chunk);
    await textLines({ ...stdout, write }).show(operation);
    expect(written.join('')).toBe(
      `k dead (operation t)\n  ${green('✓')} one: \\x1b[31m\n  ${red('✗')} two\nk dead: ${red('failed')}\n`,
    );
  });
});

test('a pipe gets no colours, and a terminal decides for itself', () => {
  const terminal = (hasColors: boolean) =>
    Object.assign(new PassThrough(), { isTTY: true, hasColors: () => hasColors });
  const streams = [new PassThrough(), terminal(false), terminal(true)];
  expect(streams.map((stream) => outputOf(stream).hasColors)).toEqual([false, false, true]);
});
