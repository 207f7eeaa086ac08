import { expect, test } from 'vitest';
import { accepted, failing, jsonAnswer, run, script } from '../harness.js';

const PATH = '/v1/cluster/migrations';
const COPYING = '12 of 30 keys, 1.2 MiB of 3.0 MiB, 1.0 MiB/s, 2 s left';
const TIMES = { began_at: '2026-01-01T00:00:00.000Z', changed_at: '2026-01-01T00:00:01.000Z' };
const COMPARED = { name: 'catch-up', state: 'done', detail: 'equal with a' };

function migration(id, parts = {}) {
  const steps = [{ name: 'catch-up', state: 'running', detail: COPYING }];
  return {
    id,
    source: 'c',
    target: 'd',
    phase: 'CatchUp',
    state: 'running',
    progress: COPYING,
    steps,
    ...TIMES,
    ...parts,
  };
}

const operationOf = ({ id, source, target, state, steps }) => ({
  ...{ id, kind: 'move', target: source, by: target, state, steps, ...TIMES },
});

/** A fake node with these migrations. The first migration finishes on the second poll of its operation. */
function nodeWith(migrations, answers = {}) {
  const known = migrations.flatMap((one, index) => [
    [`GET ${PATH}/${one.id}`, [jsonAnswer(one)]],
    [
      `GET /v1/cluster/tasks/${one.id}`,
      [one, index === 0 ? { ...one, state: 'done', steps: [COMPARED] } : one].map(operationOf).map(jsonAnswer),
    ],
  ]);
  const status = { status: 'healthy', node_id: 'a', network: 'private', enclave: 'x' };
  return {
    answer: script({
      [`GET ${PATH}`]: [jsonAnswer({ migrations })],
      'GET /v1/status': [jsonAnswer(status)],
      ...Object.fromEntries(known),
      ...answers,
    }),
  };
}

const taken = (id) => ({ [`POST ${PATH}`]: [accepted(migration(id))] });

test('status lists all migrations, or shows the steps of one', async () => {
  const failed = { state: 'failed', phase: 'AddLearner', progress: null, steps: [] };
  const world = nodeWith([migration('move-1'), migration('move-2', failed)]);
  expect(
    (await run({ ...world, tty: true, screen: { columns: 120 } }, 'migrate', 'status')).stdout.split('\n'),
  ).toEqual([
    'ID      SOURCE  TARGET  STATE    PHASE       PROGRESS',
    `move-1  c       d       running  CatchUp     ${COPYING}`,
    'move-2  c       d       failed   AddLearner  -',
    '',
  ]);
  const one = await run(world, 'migrate', 'status', 'move-1');
  expect(one.stdout).toContain(`\nprogress\t${COPYING}\n`);
  expect(one.stdout).toContain(`\ncatch-up\trunning\t${COPYING}\n`);
  expect(JSON.parse((await run(world, 'migrate', 'status', 'move-1', '--json')).stdout)).toEqual(migration('move-1'));
  expect(JSON.parse((await run(world, 'migrate', 'status', '--json')).stdout).migrations).toHaveLength(2);
  const none = await run(nodeWith([]), 'migrate', 'status');
  expect(none).toMatchObject({ code: 0, stdout: '', stderr: 'repram-node: no migrations found\n' });
  expect(await run(world, 'migrate', 'status', 'x')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('migration "x" not found'),
  });
});

test('start follows the migration until it finishes', async () => {
  const world = nodeWith([migration('move-1')], taken('move-1'));
  const ran = await run({ ...world, tty: true, typed: 'y\n' }, 'migrate', 'start', 'c', 'd');
  expect(ran).toMatchObject({ code: 0, stderr: 'Stop "c" and replace it with "d"? [y/N] ' });
  expect(ran.stdout).toContain(`  … Copy the data: ${COPYING}`);
  expect(ran.stdout).toContain('  ✓ Copy the data: equal with a\n');
  expect(JSON.parse(Buffer.from(ran.calls[0].body).toString())).toEqual({ source: 'c', target: 'd', dry_run: false });
  const json = await run(
    nodeWith([migration('move-1')], taken('move-1')),
    'migrate',
    'start',
    'c',
    'd',
    '-y',
    '--json',
  );
  expect(JSON.parse(json.stdout)).toMatchObject({ id: 'move-1', source: 'c', target: 'd', state: 'done' });
});

test('start --no-wait prints the id', async () => {
  const world = nodeWith([], taken('move-1'));
  const ran = await run(world, 'migrate', 'start', 'c', 'd', '--yes', '--no-wait');
  expect(ran).toMatchObject({ code: 0, stdout: 'move-1\n' });
  const json = await run(world, 'migrate', 'start', 'c', 'd', '--yes', '--no-wait', '--json');
  expect(JSON.parse(json.stdout)).toEqual(migration('move-1'));
});

test('start requires confirmation, except with --dry-run', async () => {
  const dry = nodeWith([], { [`POST ${PATH}`]: [jsonAnswer({ status: 'possible', source: 'c', target: 'd' })] });
  expect(await run(dry, 'migrate', 'start', 'c', 'd')).toMatchObject({ code: 2, calls: [] });
  expect(await run({ ...dry, tty: true, typed: 'n\n' }, 'migrate', 'start', 'c', 'd')).toMatchObject({
    code: 1,
    calls: [],
  });
  expect(await run(dry, 'migrate', 'start', 'c', 'd', '--dry-run')).toMatchObject({
    code: 0,
    stdout: '',
    stderr: 'repram-node: "d" can replace "c"\n',
  });
});

test('watch defaults to the only running migration', async () => {
  const over = migration('move-0', { state: 'done' });
  const ran = await run(nodeWith([migration('move-1'), over]), 'migrate', 'watch', '--json');
  expect(ran.code).toBe(0);
  const lines = ran.stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  expect(lines).toEqual([
    migration('move-1'),
    migration('move-1', { state: 'done', progress: null, steps: [COMPARED] }),
  ]);
  const two = nodeWith([migration('move-1'), migration('move-2')]);
  expect(await run(two, 'migrate', 'watch')).toMatchObject({
    code: 2,
    stderr: 'repram-node: several migrations are running; specify one of "move-1", "move-2"\n',
  });
  expect(await run(nodeWith([over]), 'migrate', 'watch')).toMatchObject({ code: 1 });
});

test('watch exits when the replaced node stops and no other node is available', async () => {
  const status = jsonAnswer({ status: 'healthy', node_id: 'c', network: 'private', enclave: 'x' });
  const operations = [jsonAnswer(operationOf(migration('move-1'))), failing('ECONNREFUSED')];
  const answers = { 'GET /v1/status': [status], 'GET /v1/cluster/tasks/move-1': operations };
  const ran = await run(nodeWith([migration('move-1')], answers), 'migrate', 'watch', 'move-1');
  expect(ran).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('"c" has stopped; get the result from another node'),
  });
});

test('cancel reports which node stays', async () => {
  const world = nodeWith([], { [`POST ${PATH}/move-1/cancel`]: [accepted(migration('move-1'))] });
  const ran = await run(world, 'migrate', 'cancel', 'move-1');
  expect(ran).toMatchObject({ code: 0, stderr: 'repram-node: cancelled "move-1"; "c" stays in the cluster\n' });
  expect(JSON.parse((await run(world, 'migrate', 'cancel', 'move-1', '--json')).stdout)).toEqual(migration('move-1'));
});
