import { describe, expect, test } from 'vitest';
import { type TableHeader, tableLines } from '../../../src/cli/table.js';
import { jsonAnswer, run } from './harness.js';

describe('a table', () => {
  const header: TableHeader = [
    'ID',
    { name: 'ZONE', usual: ['none'] },
    { name: 'BY', rank: 1 },
    { name: 'TEXT', wraps: true },
  ];
  const rows = [
    ['first-id', 'none', 'ada', 'one two three four five'],
    ['other-id', '-', 'bob', 'six'],
  ];

  test.each([
    [
      'keeps every column that fits',
      44,
      ['ID        ZONE  BY   TEXT', 'first-id  none  ada  one two three four five', 'other-id  -     bob  six'],
    ],
    [
      'drops a column that says nothing',
      43,
      ['ID        BY   TEXT', 'first-id  ada  one two three four five', 'other-id  bob  six'],
    ],
    [
      'wraps text',
      35,
      ['ID        BY   TEXT', 'first-id  ada  one two three four', '               five', 'other-id  bob  six'],
    ],
    [
      'names a column that it hides',
      34,
      [
        'ID        TEXT',
        'first-id  one two three four five',
        'other-id  six',
        '(no room for BY: widen the',
        'terminal, or use --json)',
      ],
    ],
    [
      'becomes blocks',
      29,
      ['ID    first-id', 'BY    ada', 'TEXT  one two three four five', '', 'ID    other-id', 'BY    bob', 'TEXT  six'],
    ],
  ])('%s at %i columns', (_, columns, lines) => {
    expect(tableLines({ columns }, header, rows)).toEqual(lines);
  });

  test('splits a long word of free text, but never a key', () => {
    const word = 'x'.repeat(30);
    expect(tableLines({ columns: 20 }, [{ name: 'TEXT', wraps: true }], [[word]])).toEqual([
      'TEXT',
      word.slice(10),
      word.slice(20),
    ]);
    expect(tableLines({ columns: 20 }, ['KEY'], [[word]])).toEqual(['KEY', word]);
  });
});

const NODE = {
  ...{ address: '10.0.12.34', http_port: 8080, enclave: 'default', state: 'alive', failed_probes: 0, self: false },
  ...{ role: 'substrate', storage: { keys: 1, bytes: 2048, max_bytes: 4096 }, round_trip_ms: 0.4, lag_ms: 180 },
};

describe.each(['vm', 'ip-10-0-12-34', 'ip-10-0-12-34.eu-central-1.compute.internal'])(
  'with an id generated on %s',
  (host) => {
    const id = `${host}-0123456789ab`;
    const at = '2026-01-01T00:00:00.000Z';
    const steps = [
      { name: 'verify', state: 'failed', detail: `${id} still lists the node, and so do two other members` },
    ];
    const task = {
      id: 'move-0123456789ab',
      kind: 'remove',
      target: id,
      state: 'failed',
      by: id,
      began_at: at,
      changed_at: at,
      steps,
    };

    test.each([
      ['nodes ls', { nodes: [{ ...NODE, id }] }],
      ['peers', { node_id: 'a', enclave: 'default', peers: [{ ...NODE, id }] }],
      ['operations ls', { tasks: [task] }],
      ['operations show t', task],
      ['migrate status', { migrations: [{ ...task, source: id, phase: 'LeadershipTransfer', progress: null }] }],
      [`--print-config --node-id ${id}`, {}],
    ])('%s fits 80 columns', async (line, body) => {
      const { code, stdout } = await run(
        { answer: () => jsonAnswer(body), tty: true, screen: { columns: 80 } },
        ...line.split(' '),
      );
      expect([code, stdout.split('\n').filter((row) => row.length > 80)]).toEqual([0, []]);
      if (!line.startsWith('--')) expect(stdout).toContain(id);
    });
  },
);

test("nodes ls shows a node's problem and figures on a terminal, and keeps its fields in a pipe", async () => {
  const node = { ...NODE, id: 'b', problems: ['full', 'stalling'] };
  const answer = () => jsonAnswer({ nodes: [node] });
  const { stdout } = await run({ answer, tty: true, screen: { columns: 80, hasColors: true } }, 'nodes', 'ls');
  expect(stdout).toContain('\u001b[33mfull\u001b[39m   2.0 KiB (50%)  0.4 ms  180 ms\n');
  expect((await run({ answer }, 'nodes', 'ls')).stdout).toBe(
    'b\t10.0.12.34:8080\tdefault\talive\tnever\tsubstrate\t-\t-\t-\t-\n',
  );
  const shown = (await run({ answer: () => jsonAnswer(node) }, 'nodes', 'show', 'b')).stdout.split('\n');
  expect(shown).toEqual(expect.arrayContaining(['storage.bytes\t2048', 'problems\tfull, stalling']));
});
