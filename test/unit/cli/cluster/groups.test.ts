import { expect, test } from 'vitest';
import { jsonAnswer, run, script } from '../harness.js';

const PATH = '/v1/cluster/groups';

function group(name: string, parts: object = {}) {
  return {
    ...{ name, size: 3, quorum: 2, leader: 'L1', paused: false },
    members: [
      { logical_id: 'L1', node_id: 'a\u001b', state: 'alive' },
      { logical_id: 'L2', node_id: 'b', state: 'dead' },
      { logical_id: 'L3', node_id: null, state: 'missing' },
    ],
    ...parts,
  };
}

/** A fake node with these groups. `answers` adds responses to other requests. */
function nodeWith(groups: readonly object[], answers: Readonly<Record<string, object>> = {}) {
  const others = Object.entries(answers).map(([name, body]) => [name, [jsonAnswer(body)]]);
  return { answer: script({ [`GET ${PATH}`]: [jsonAnswer(groups)], ...Object.fromEntries(others) }) };
}

test("status prints one row per slot, with the group's leader, quorum and healing state", async () => {
  const world = nodeWith([group('g'), group('x', { leader: null, paused: true, members: [] })]);
  expect((await run({ ...world, tty: true }, 'group', 'status')).stdout.split('\n')).toEqual([
    'GROUP  ID  NODE   STATE    LEADER  QUORUM    HEALING',
    'g      L1  a\\x1b  alive    L1      2 needed  on',
    'g      L2  b      dead     L1      2 needed  on',
    'g      L3  -      missing  L1      2 needed  on',
    '',
  ]);
  const lost = nodeWith([group('g'), group('x', { leader: null, paused: true })]);
  const { stdout } = await run(lost, 'group', 'status', 'x');
  expect(stdout).toMatch(/^x\tL1\ta\\x1b\talive\tnone\t2 of 3\tpaused\n/);
  expect(stdout.split('\n')).toHaveLength(4);
  expect(JSON.parse((await run(lost, 'group', 'status', 'g', '--json')).stdout)).toEqual([group('g')]);
});

test('status reports that there are no groups', async () => {
  const ran = await run(nodeWith([]), 'group', 'status');
  expect(ran).toMatchObject({ code: 0, stdout: '', stderr: 'repram-node: no manager groups found\n' });
});

test('plan shows who starts which manager, when, and whether consent is needed', async () => {
  const starts = [
    { logical_id: 'L2', by: 'a', by_logical_id: 'L1', needs_consent: true, in_ms: 12_700 },
    { logical_id: 'L3', by: 'a', by_logical_id: 'L1', needs_consent: false, in_ms: 0 },
    { logical_id: 'L4', by: 'a', by_logical_id: 'L1', needs_consent: false, in_ms: 20 },
  ];
  const plan = { name: 'g', detail: '1 of 4 managers live', starts };
  const world = nodeWith([group('g')], { [`GET ${PATH}/g/plan`]: plan });
  const ran = await run({ ...world, tty: true }, 'group', 'plan');
  expect(ran).toMatchObject({ code: 0, stderr: 'repram-node: g: 1 of 4 managers live\n' });
  expect(ran.stdout.split('\n')).toEqual([
    'ID  STARTED BY  NODE  WHEN     CONSENT',
    'L2  L1          a     in 12 s  majority',
    'L3  L1          a     now      not needed',
    'L4  L1          a     in 1 s   not needed',
    '',
  ]);
  expect(JSON.parse((await run(world, 'group', 'plan', 'g', '--json')).stdout)).toEqual(plan);
});

test('plan explains why nothing would happen', async () => {
  const plan = { name: 'g', detail: 'the group is complete', starts: [] };
  const ran = await run(nodeWith([group('g')], { [`GET ${PATH}/g/plan`]: plan }), 'group', 'plan');
  expect(ran).toMatchObject({ code: 0, stdout: '', stderr: 'repram-node: g: the group is complete\n' });
});

test('pause and resume are sent only to the first node', async () => {
  const world = {
    env: { REPRAM_URL: 'a,b' },
    ...nodeWith([group('g/1')], {
      [`POST ${PATH}/g%2F1/pause`]: group('g/1', { paused: true }),
      [`POST ${PATH}/g%2F1/resume`]: group('g/1'),
    }),
  };
  const paused = await run(world, 'group', 'pause');
  expect(paused).toMatchObject({
    code: 0,
    stderr: 'repram-node: g/1: healing is paused for up to a day\n',
    calls: [{ method: 'GET' }, { method: 'POST', origin: 'http://a:8080' }],
  });
  expect((await run(world, 'group', 'resume', 'g/1')).stderr).toBe('repram-node: g/1: healing is on\n');
  expect(JSON.parse((await run(world, 'group', 'resume', '--json')).stdout)).toEqual(group('g/1'));
});

test.each(['plan', 'pause', 'resume'])(
  '%s requires a name if there are several groups, and rejects an unknown name',
  async (name) => {
    const world = nodeWith([group('g'), group('x')]);
    expect(await run(world, 'group', name)).toMatchObject({
      code: 2,
      stderr: 'repram-node: there are several groups; specify one of "g", "x"\n',
    });
    const unknown = await run(world, 'group', name, 'y');
    expect(unknown).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('no group "y" found at http://localhost:8080; known groups: "g", "x"\n'),
    });
    const none = await run(nodeWith([]), 'group', name);
    expect(none).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('no manager group found at http://localhost:8080\n'),
    });
  },
);
