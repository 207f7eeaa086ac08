import { writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { codeOfStatus } from '../../../../src/contract/error-codes.js';
import { accepted, answer, FakeWorld, failing, jsonAnswer, run, script } from '../harness.js';

const NODES = [
  { id: 'a', address: '10.0.0.1', http_port: 8080, enclave: 'default', state: 'alive', failed_probes: 0, self: true },
  {
    ...{ id: 'b\u001b', address: '::1', http_port: 1, enclave: 'e', state: 'dead', failed_probes: 3, self: false },
    ...{ last_heard_ms: 185_000, role: 'transient', children: ['x', 'y'], version: '1.2.3' },
  },
];

type StepRow = readonly [name: string, state: string, detail?: string];

function operation(state: string, ...steps: readonly StepRow[]) {
  return {
    ...{ id: 't1', kind: 'remove', target: 'b', state, by: 'a', began_at: '2026-01-01T00:00:00.000Z' },
    changed_at: '2026-01-01T00:00:01.000Z',
    steps: steps.map(([name, its, detail = '']) => ({ name, state: its, detail })),
  };
}

test('status shows zones and their advice, and still succeeds', async () => {
  const list = [{ name: 'a', voting: ['n1', 'n2'], standby: ['n3'], down: [] }];
  const zones = { survives: false, detail: 'at risk', advice: 'add a node', list };
  const status = { status: 'healthy', node_id: 'n1', network: 'private', enclave: 'default', zones };
  const { code, stdout } = await run({ answer: () => jsonAnswer(status), tty: true }, 'status');
  expect(stdout).toMatch(/zones +at risk\n +a +voting: n1, n2; not voting: n3\nzone advice +add a node/);
  expect(code).toBe(0);
});

describe('nodes', () => {
  const world = { answer: script({ 'GET /v1/cluster/nodes': [jsonAnswer({ nodes: NODES })] }) };

  test('ls prints an aligned table on a terminal, and tab-separated rows otherwise', async () => {
    expect((await run({ ...world, tty: true, screen: { columns: 80 } }, 'nodes', 'ls')).stdout.split('\n')).toEqual([
      'ID     ADDRESS        ENCLAVE  STATE  HEARD      ROLE      CHILDREN  VERSION',
      'a      10.0.0.1:8080  default  alive  this node  -         -         -',
      'b\\x1b  [::1]:1        e        dead   3 min ago  attached  2         1.2.3',
      '',
      'attached to b\\x1b  x and y',
      '',
    ]);
    const { stdout } = await run(world, 'nodes', 'ls');
    expect(stdout).toContain('b\\x1b\t[::1]:1\te\tdead\t3 min ago\ttransient\t2\t1.2.3\t-\t-\n');
    expect(JSON.parse((await run(world, 'nodes', 'ls', '--json')).stdout)).toEqual({ nodes: NODES });
  });

  test.each([[['ls']], [['show', 'a']]])('%j says "member" on a terminal, and "substrate" in a pipe', async (args) => {
    const node = { ...NODES[0], role: 'substrate' };
    const answer = () => jsonAnswer(args.length === 1 ? { nodes: [node] } : node);
    expect((await run({ answer, tty: true, screen: { columns: 120 } }, 'nodes', ...args)).stdout).toContain(' member');
    expect((await run({ answer }, 'nodes', ...args)).stdout).toContain('\tsubstrate');
  });

  test('ls appends the zone, and whether the node votes if that is known', async () => {
    const nodes = [{ zone: 'z', voter: true }, {}, { enclave: 'lab' }].map((parts) => ({ ...NODES[0], ...parts }));
    const { stdout } = await run({ answer: () => jsonAnswer({ nodes }) }, 'nodes', 'ls');
    expect(stdout.split('\n').map((line) => line.split('\t').slice(8).join())).toEqual(['z,yes', '-,no', '-,-', '']);
  });

  test('ls lists the queried node first, and the rest in natural order', async () => {
    const [own] = NODES;
    const nodes = ['n3', 'n1', 'n10', 'n2'].map((id) => ({ ...own, id }));
    const { stdout } = await run({ answer: () => jsonAnswer({ nodes }) }, 'nodes', 'ls');
    expect(stdout.split('\n').map((line) => line.split('\t')[0])).toEqual(['n3', 'n1', 'n2', 'n10', '']);
  });

  test('ls marks live nodes with failed probes as silent', async () => {
    const [own, dead] = NODES;
    const silent = { ...dead, id: 'c', state: 'alive', role: undefined };
    const { stdout } = await run({ answer: () => jsonAnswer({ nodes: [own, silent] }) }, 'nodes', 'ls');
    expect(stdout.split('\n').map((line) => line.split('\t')[3])).toEqual(['alive', 'silent', undefined]);
  });

  test('ls also queries the next node if the first is unresponsive', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    const world: FakeWorld = new FakeWorld({
      answer: async ({ origin }) => {
        if (origin !== 'http://a:8080') return jsonAnswer({ nodes: NODES });
        return new Promise(() => setImmediate(() => vi.advanceTimersByTime(1000)));
      },
    });
    expect(await world.run('nodes', 'ls', '--url', 'a,b')).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^a\t/),
    });
  });

  test("show prints a node's fields, or fails if the node is unknown", async () => {
    const known = { answer: script({ 'GET /v1/cluster/nodes/b%2F1': [jsonAnswer(NODES[1])] }) };
    expect((await run(known, 'nodes', 'show', 'b/1')).stdout).toContain(
      'failed_probes\t3\nrole\ttransient\nchildren\tx, y\nversion\t1.2.3\n',
    );
    expect(await run(known, 'nodes', 'show', 'c')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('node "c" not found'),
    });
  });
});

describe('the admin token', () => {
  const token = 'a-token-of-the-tests';
  let directory: string;
  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'repram-token-'));
    writeFileSync(join(directory, 'token'), `${token}\n`);
  });
  afterAll(() => rm(directory, { recursive: true }));

  test('is read from the same variables that a node uses', async () => {
    const answered = () => jsonAnswer({ tasks: [] });
    for (const env of [{ REPRAM_ADMIN_TOKEN: token }, { REPRAM_ADMIN_TOKEN_FILE: join(directory, 'token') }]) {
      const { calls } = await run({ env, answer: answered }, 'operations', 'ls');
      expect(calls).toMatchObject([{ headers: { authorization: `Bearer ${token}` } }]);
    }
  });

  test('is rejected if malformed, without being printed', async () => {
    const ran = await run({ env: { REPRAM_ADMIN_TOKEN: 'hunter2' } }, 'nodes', 'ls');
    expect(ran).toMatchObject({
      code: 2,
      calls: [],
      stderr: expect.stringContaining('REPRAM_ADMIN_TOKEN: invalid value (not shown)'),
    });
    expect(ran.stderr).not.toContain('hunter2');
  });

  test.each([401, 403])('is missing or wrong: %i exits with 4 and names the variables to set', async (status) => {
    const ran = await run({ answer: () => answer(status, 'no') }, 'drain', '--yes');
    expect(ran).toMatchObject({ code: 4, stdout: '' });
    expect(ran.stderr).toContain(
      `returned ${status}: no (set the token in REPRAM_ADMIN_TOKEN or REPRAM_ADMIN_TOKEN_FILE`,
    );
    expect(ran.stderr.includes('run this command on its machine')).toBe(status === 401);
  });
});

describe('nodes rm', () => {
  const removal = (...states: readonly unknown[]) => ({
    'DELETE /v1/cluster/nodes/b': [accepted(operation('running'))],
    'GET /v1/cluster/tasks/t1': states.map(jsonAnswer),
  });
  const steps: readonly StepRow[] = [
    ['tell', 'done', 'all of 3'],
    ['check', 'running', '1 of 2'],
  ];
  const done = operation('done', ['tell', 'done', 'all of 3'], ['check', 'done'], ['wipe', 'skipped', 'not needed']);

  test('prints a row for each finished step, and exits with 0', async () => {
    const world = { answer: script(removal(operation('running', ...steps), operation('running', ...steps), done)) };
    const { code, stdout, stderr } = await run(world, 'nodes', 'rm', 'b', '--yes');
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    expect(stdout.split('\n')).toEqual([
      'remove\tb\t\trunning\tt1',
      'remove\tb\ttell\tdone\tall of 3',
      'remove\tb\tcheck\tdone\t',
      'remove\tb\twipe\tskipped\tnot needed',
      'remove\tb\t\tdone\tt1',
      '',
    ]);
  });

  test('shows the running step on a terminal, truncated to its width', async () => {
    const long = operation('running', ['tell', 'running', 'x'.repeat(200)]);
    const world = { answer: script(removal(long, operation('running', ...steps), done)), tty: true };
    const { stdout } = await run(world, 'nodes', 'rm', 'b', '--yes');
    expect(stdout.split('\n')).toEqual([
      'remove b (operation t1)',
      `  … Notify the other nodes: ${'x'.repeat(70)}…\r\u001b[K  ✓ Notify the other nodes: all of 3`,
      '  … check: 1 of 2\r\u001b[K  ✓ check',
      '  – wipe: not needed',
      'remove b: done',
      '',
    ]);
  });

  test('exits with 3 if the operation fails', async () => {
    const world = { answer: script(removal(operation('failed', ['tell', 'failed', 'no node answered']))) };
    const ran = await run(world, 'nodes', 'rm', 'b', '--yes');
    expect(ran).toMatchObject({ code: 3, stdout: expect.stringContaining('tell\tfailed\tno node answered\n') });
  });

  test.each([
    [400, 'drain it instead', 4],
    [409, 'it may be alive', 4],
    [404, 'No node', 1],
  ])("reports the node's error for status %i", async (status, text, code) => {
    const world = { answer: () => answer(status, text, { 'x-repram-error': codeOfStatus(status) }) };
    const ran = await run(world, 'nodes', 'rm', 'b', '--yes');
    expect(ran).toMatchObject({ code, stdout: '' });
    expect(ran.stderr).toContain(
      `returned ${status}: ${text}${status === 409 ? ' (on the command line: --force)' : ''}\n`,
    );
  });

  test('passes --force to the node', async () => {
    const world = {
      answer: script({ 'DELETE /v1/cluster/nodes/b?force=true': [jsonAnswer({ status: 'already_removed' })] }),
    };
    const ran = await run(world, 'nodes', 'rm', 'b', '--yes', '--force');
    expect(ran).toMatchObject({ code: 0, stdout: '', stderr: 'repram-node: "b" was already removed\n' });
  });

  test('--no-wait prints the operation id, and --json prints the finished operation', async () => {
    const world = () => ({ answer: script(removal(operation('running', ...steps), done)) });
    expect(await run(world(), 'nodes', 'rm', 'b', '--yes', '--no-wait')).toMatchObject({ code: 0, stdout: 't1\n' });
    const { stdout } = await run(world(), 'nodes', 'rm', 'b', '--yes', '--json');
    expect(JSON.parse(stdout)).toEqual(done);
    const atOnce = await run(world(), 'nodes', 'rm', 'b', '--yes', '--json', '--no-wait');
    expect(JSON.parse(atOnce.stdout)).toEqual(operation('running'));
  });

  test('asks for confirmation on a terminal, and does nothing without it', async () => {
    const answers = { ...removal(done), 'GET /v1/cluster/nodes/b': [jsonAnswer(NODES[1])] };
    const world = { answer: script(answers), tty: true };
    const refused = await run({ ...world, typed: '\n' }, 'nodes', 'rm', 'b');
    expect(refused.stderr).toBe(
      'Remove "b" ([::1]:1, dead) from the cluster? [y/N] repram-node: nothing was changed\n',
    );
    expect(refused).toMatchObject({ code: 1, calls: [{ method: 'GET' }] });
    expect(await run({ ...world, typed: 'yes\n' }, 'nodes', 'rm', 'b')).toMatchObject({ code: 0 });
  });

  test.each([['nodes', 'rm', 'b'], ['drain']])('%s requires --yes if stdin is not a terminal', async (...args) => {
    const ran = await run({ stdin: 'yes\n', tty: true }, ...args);
    expect(ran).toMatchObject({ code: 2, calls: [], stderr: expect.stringContaining('use --yes') });
  });
});

describe('nodes rm --dead', () => {
  const own = { ...NODES[0], role: 'substrate' };
  const other = (id: string, state = 'dead') => ({ ...NODES[0], id, state, self: false });
  const cluster = (nodes: readonly { readonly id: string }[], query = '') => ({
    'GET /v1/cluster/nodes': [jsonAnswer({ nodes: [own, ...nodes] })],
    ...Object.fromEntries(
      nodes.flatMap((node) => [
        [`GET /v1/cluster/nodes/${node.id}`, [jsonAnswer(node)]],
        [`DELETE /v1/cluster/nodes/${node.id}${query}`, [accepted({ ...operation('done'), target: node.id })]],
      ]),
    ),
  });
  const removeDead = async (answers: Parameters<typeof script>[0], ...flags: readonly string[]) => {
    const ran = await run({ answer: script(answers) }, 'nodes', 'rm', '--dead', '--yes', ...flags);
    const deleted = ran.calls.filter(({ method }) => method === 'DELETE').map(({ path }) => path.split('/').at(-1));
    return { ...ran, deleted };
  };

  test('removes only the dead nodes, without force', async () => {
    const nodes = [other('b'), other('c', 'left'), other('d'), { ...other('e', 'alive'), role: 'substrate' }];
    expect(await removeDead(cluster(nodes))).toMatchObject({ code: 0, stderr: '', deleted: ['b', 'd'] });
  });

  test('also removes a node that has left but is still a voter', async () => {
    const nodes = [{ ...other('b', 'left'), voter: true }, other('c', 'left')];
    expect(await removeDead(cluster(nodes))).toMatchObject({ code: 0, deleted: ['b'] });
  });

  test('asks once, and names the nodes', async () => {
    const world = { answer: script(cluster([other('b'), other('d')])), tty: true, typed: 'n\n' };
    const ran = await run(world, 'nodes', 'rm', '--dead');
    expect(ran.stderr).toContain('Remove 2 dead nodes from the cluster: "b" (10.0.0.1:8080), "d" (10.0.0.1:8080)?');
    expect([ran.code, ran.calls.length]).toEqual([1, 1]);
  });

  test('reports a rejection, continues, and exits with 4', async () => {
    const answers = { ...cluster([other('b'), other('d')]), 'DELETE /v1/cluster/nodes/b': [answer(409, 'partition')] };
    const stderr = expect.stringContaining('partition (on the command line: --force)');
    expect(await removeDead(answers)).toMatchObject({ code: 4, stderr, deleted: ['b', 'd'] });
  });

  test('spares a node that has returned meanwhile, even with --force', async () => {
    const back = { 'GET /v1/cluster/nodes/b': [jsonAnswer(other('b', 'alive'))] };
    const ran = await removeDead({ ...cluster([other('b'), other('d')], '?force=true'), ...back }, '--force');
    expect(ran).toMatchObject({ code: 0, deleted: ['d?force=true'], stderr: expect.stringContaining('skipped "b"') });
  });

  test('succeeds if no node is dead, unless one is silent', async () => {
    expect(await removeDead(cluster([]))).toMatchObject({ code: 0, stderr: 'repram-node: no node is dead\n' });
    const stderr = expect.stringContaining('"b" is silent');
    expect(await removeDead(cluster([other('b', 'suspect')]))).toMatchObject({ code: 1, stderr, deleted: [] });
  });

  test('fails on an attached node, which cannot know', async () => {
    const answers = { 'GET /v1/cluster/nodes': [jsonAnswer({ nodes: [{ ...own, role: 'transient' }] })] };
    expect(await removeDead(answers)).toMatchObject({ code: 5, stderr: expect.stringContaining('ask another node') });
  });

  test.each([[[]], [['b', '--dead']]])('needs either an id or --dead: %j', async (args) => {
    expect(await run({}, 'nodes', 'rm', '--yes', ...args)).toMatchObject({ code: 2, calls: [] });
  });
});

describe('following an operation', () => {
  const a = 'http://a:8080';
  const b = 'http://b:8080';
  const path = 'GET /v1/cluster/tasks/t1';

  test('polls the next node once the first is gone, but sends the change only to the first', async () => {
    const world = {
      env: { REPRAM_URL: 'a,b' },
      answer: script({
        'GET /v1/cluster/tasks': [jsonAnswer({ tasks: [] })],
        [`${a} DELETE /v1/cluster/nodes/b`]: [accepted(operation('running'))],
        [`${a} ${path}`]: [jsonAnswer(operation('running')), failing('ECONNREFUSED')],
        [`${b} ${path}`]: [answer(404), jsonAnswer(operation('done'))],
      }),
    };
    const ran = await run(world, 'nodes', 'rm', 'b', '--yes');
    expect(ran).toMatchObject({ code: 0, stdout: expect.stringMatching(/\tdone\tt1\n$/) });
    expect(ran.stderr).toBe(`repram-node: operation "t1" not found at ${b} (retrying)\n`);
  });

  test('uses the next node if the first is down from the start', async () => {
    const answers = { [`${a} ${path}`]: [failing('ECONNREFUSED')], [`${b} ${path}`]: [jsonAnswer(operation('done'))] };
    const world = { answer: script(answers) };
    expect(await run(world, 'operations', 'watch', 't1', '--url', 'a,b')).toMatchObject({ code: 0, stderr: '' });
  });

  test('fails with a hint once no node answers', async () => {
    const world = {
      answer: script({ [path]: [jsonAnswer(operation('running')), failing('ECONNREFUSED')] }),
    };
    const ran = await run(world, 'operations', 'watch', 't1');
    expect(ran.code).toBe(1);
    expect(ran.stderr).toContain("follow it on any node with: repram-node operations watch 't1' --url NODE\n");
  });

  test('stops on a signal and leaves the operation running', async () => {
    const world: FakeWorld = new FakeWorld({
      answer: async () => {
        if (world.calls.length === 2) world.signal('SIGINT');
        return jsonAnswer(operation('running'));
      },
    });
    const ran = await world.run('operations', 'watch', 't1');
    expect(ran).toMatchObject({ code: 130, stderr: expect.stringContaining('the operation may still be running') });
  });
});

describe('next', () => {
  const yes = jsonAnswer({ ok: true, detail: 'all 3 nodes are ready' });
  const no = jsonAnswer({ ok: false, detail: 'b is\u001b dead' });
  const URLS = ['--url', '10.0.0.1:8080,10.0.0.2:8080'];
  const PATH = 'GET /v1/cluster/next';

  test('prints yes if every listed node agrees', async () => {
    const said = await run({ answer: script({ [PATH]: [yes] }) }, 'next', ...URLS);
    expect([said.code, said.stdout, said.calls.length]).toEqual([0, 'yes: all 3 nodes are ready\n', 2]);
  });

  test.each([
    ['objects', no, 'no: b is\\x1b dead\n'],
    ['does not answer', failing('ECONNREFUSED'), 'no: cannot reach http://10.0.0.2:8080'],
  ])('prints no if one node %s', async (_, answer, line) => {
    const said = await run(
      { answer: script({ [PATH]: [yes], [`http://10.0.0.2:8080 ${PATH}`]: [answer] }) },
      'next',
      ...URLS,
    );
    expect([said.code, said.stdout.startsWith(line)]).toEqual([1, true]);
  });

  test('prints no for an upstream node, which lacks the route', async () => {
    expect(await run({ answer: script({}) }, 'next')).toMatchObject({
      code: 1,
      stdout: 'no: http://localhost:8080 is an upstream node, which cannot tell whether a stop is safe\n',
    });
  });

  test.each([
    ['prints no if the nodes are in different clusters', 'c2', 1, 'no: the nodes are in different clusters: c1, c2\n'],
    ['prints yes if the nodes are in the same cluster', 'c1', 0, 'yes: ready\n'],
    ['prints yes if a node reports no cluster id', undefined, 0, 'yes: ready\n'],
  ])('%s', async (_, second, code, line) => {
    const readyIn = (id: string | undefined) => [jsonAnswer({ ok: true, detail: 'ready', cluster_id: id })];
    const answers = { [PATH]: readyIn('c1'), [`http://10.0.0.2:8080 ${PATH}`]: readyIn(second) };
    const said = await run({ answer: script(answers) }, 'next', ...URLS);
    expect([said.code, said.stdout]).toEqual([code, line]);
  });

  test('--wait 0 asks once', async () => {
    const said = await run({ answer: script({ [PATH]: [no, yes] }) }, 'next', '--wait', '0');
    expect([said.code, said.pauses.length]).toEqual([1, 0]);
  });

  test('--wait polls until the answer is yes', async () => {
    const said = await run({ answer: script({ [PATH]: [no, no, yes] }) }, 'next', '--wait', '1m');
    expect([said.code, said.pauses.length]).toEqual([0, 2]);
  });
});

test.each([
  ['begun', 'no longer waits for missing nodes or old locks'],
  ['in_a_cluster', 'is already in a cluster, and waits for nothing'],
])('begin reports the outcome: %s', async (status, text) => {
  const said = await run({ answer: script({ 'POST /v1/cluster/begin': [jsonAnswer({ status })] }) }, 'begin');
  expect([said.code, said.stderr]).toEqual([0, `repram-node: http://localhost:8080 ${text}\n`]);
});

describe('merge', () => {
  const PATH = 'POST /v1/cluster/merge?with=b1%3A8080';
  const MERGED = { status: 'merged', cluster_id: 'c2' };
  const answering = (reply = jsonAnswer(MERGED)) => ({ answer: script({ [PATH]: [reply] }) });

  test.each([
    ['merged', 'merged into cluster c2\\x1b'],
    ['same_cluster', 'both nodes are already in cluster c2\\x1b'],
  ])('prints the result, with control characters escaped: %s', async (status, text) => {
    const ran = await run(answering(jsonAnswer({ status, cluster_id: 'c2\u001b' })), 'merge', 'b1:8080', '--yes');
    expect([ran.code, ran.stderr]).toEqual([0, `repram-node: ${text}\n`]);
  });

  test('fails if some nodes have not confirmed the merge', async () => {
    const ran = await run(answering(jsonAnswer({ ...MERGED, complete: false })), 'merge', 'b1:8080', '--yes');
    expect([ran.code, ran.stderr]).toEqual([1, expect.stringMatching(/merged into cluster c2, but .* again\n$/)]);
  });

  test("--json prints the node's response", async () => {
    const ran = await run(answering(), 'merge', 'b1:8080', '--yes', '--json');
    expect(JSON.parse(ran.stdout)).toEqual(MERGED);
  });

  test.each([
    ['y', 0, 1],
    ['n', 1, 0],
    ['', 1, 0],
  ])('merges only after confirmation on a terminal: %j', async (typed, code, calls) => {
    const ran = await run({ ...answering(), tty: true, typed: `${typed}\n` }, 'merge', 'b1:8080', '--url', 'a1');
    expect(ran.stderr).toContain('Merge the cluster of http://a1:8080 into the cluster of "b1:8080"?');
    expect([ran.code, ran.calls.length]).toEqual([code, calls]);
  });

  test.each([
    ['--yes if there is no terminal', ['b1:8080'], 'use --yes'],
    ['an address', ['--yes'], 'address'],
  ])('requires %s', async (_, args, text) => {
    const ran = await run(answering(), 'merge', ...args);
    expect(ran).toMatchObject({ code: 2, calls: [], stderr: expect.stringContaining(text) });
  });

  test.each([
    [409, 4, 'b1:8080 rejects this node: it has another cluster secret'],
    [504, 5, 'No node that is in a cluster answers at b1:8080'],
  ])("fails with the node's reason: %i", async (status, code, reason) => {
    const ran = await run(answering(answer(status, reason)), 'merge', 'b1:8080', '--yes');
    expect(ran).toMatchObject({ code, stderr: expect.stringContaining(reason) });
  });

  test('never fails over to a second node, which may be in another cluster', async () => {
    const ran = await run({ answer: failing('ECONNREFUSED') }, 'merge', 'b1:8080', '--yes', '--url', 'a1,a2');
    expect([ran.code, ran.calls.map(({ origin }) => origin)]).toEqual([5, ['http://a1:8080']]);
  });
});

describe('drain', () => {
  const drained = { ...operation('running', ['leave', 'running']), kind: 'drain', target: 'a' };
  const path = 'GET /v1/cluster/tasks/t1';

  test('exits when the node stops, if no other node is known', async () => {
    const answers = { 'POST /v1/cluster/drain': [accepted(drained)], [path]: [failing('ECONNREFUSED')] };
    const ran = await run({ answer: script(answers) }, 'drain', '--yes');
    expect(ran).toMatchObject({
      code: 0,
      stderr: `repram-node: "a" has stopped; get the result from another node with: repram-node operations show 't1' --url NODE\n`,
    });
  });

  test("uses the node's final response, even if the node stops before acknowledging the drain", async () => {
    const ended = { ...drained, state: 'failed', steps: [{ name: 'data', state: 'failed', detail: '3 values' }] };
    const gone = failing('ECONNREFUSED');
    for (const begun of [accepted(drained), gone]) {
      const answers = {
        'POST /v1/cluster/drain': [begun],
        'POST /v1/cluster/drain?wait=true': [jsonAnswer(ended)],
        [path]: [gone],
      };
      const ran = await run({ answer: script(answers) }, 'drain', '--yes');
      expect(ran).toMatchObject({ code: 3, stderr: '' });
      expect(ran.stdout).toContain('drain\ta\tdata\tfailed\t3 values\n');
    }
  });

  test('does not assume that an unresponsive node has finished', async () => {
    const silent = () => Promise.reject(new DOMException('late', 'TimeoutError'));
    const answers = { 'POST /v1/cluster/drain': [accepted(drained)], [path]: [silent] };
    expect(await run({ answer: script(answers) }, 'drain', '--yes')).toMatchObject({ code: 1 });
  });

  test('prints the warning even with --yes', async () => {
    const answers = {
      'GET /v1/cluster/next': [jsonAnswer({ ok: false, detail: '', stop_warning: 'no quorum will be left' })],
      'POST /v1/cluster/drain': [accepted({ ...drained, state: 'done' })],
    };
    const ran = await run({ answer: script(answers) }, 'drain', '--yes');
    expect(ran).toMatchObject({ code: 0, stderr: 'repram-node: warning: no quorum will be left\n' });
  });

  test.each([
    [undefined, 'Drain and stop "a" at http://h:8080? [y/N]'],
    ['no quorum will be left', 'Warning: no quorum will be left. Drain and stop "a" at http://h:8080 anyway? [y/N]'],
  ])('names the node and any harm in the confirmation prompt: %s', async (warning, prompt) => {
    const answers = {
      'GET /v1/cluster/nodes': [jsonAnswer({ nodes: NODES })],
      'GET /v1/cluster/next': [jsonAnswer({ ok: false, detail: '', stop_warning: warning })],
    };
    const ran = await run({ answer: script(answers), tty: true, typed: 'n\n' }, 'drain', '--url', 'h');
    expect(ran).toMatchObject({ code: 1, stderr: expect.stringContaining(prompt) });
  });
});

describe('operations', () => {
  const failed = operation('failed', ['tell', 'failed', 'no node answered']);

  test.each(['tasks ls', '--json tasks ls', 'help tasks'])('the former name works in "%s"', async (line) => {
    const world = { answer: () => jsonAnswer({ tasks: [failed] }) };
    const { stdout } = await run(world, ...line.replace('tasks', 'operations').split(' '));
    expect(await run(world, ...line.split(' '))).toMatchObject({ code: 0, stdout });
  });

  test('ls and show print operations', async () => {
    const world = {
      answer: script({
        'GET /v1/cluster/tasks': [jsonAnswer({ tasks: [failed] })],
        'GET /v1/cluster/tasks/t1': [jsonAnswer(failed)],
      }),
    };
    expect((await run(world, 'operations', 'ls')).stdout).toBe(
      't1\tremove\tb\tfailed\ta\t2026-01-01T00:00:00.000Z\t0 done, failed: Notify the other nodes\n',
    );
    expect((await run(world, 'operations', 'show', 't1')).stdout).toMatch(
      /state\tfailed\n(?:.*\n)*tell\tfailed\tno node answered\n$/,
    );
    expect(await run(world, 'operations', 'show', 't2')).toMatchObject({ code: 1 });
  });

  test('watch reports operations as they start and finish, survives an outage, and exits on a signal', async () => {
    const [other, again] = [failed, operation('running')].map((known) => ({ ...known, id: 't0' }));
    const states = [[other], [operation('running'), other], [failed, other], [failed, again]];
    const world: FakeWorld = new FakeWorld({
      answer: async () => {
        if (world.calls.length === 3) return failing('ECONNREFUSED')();
        const next = states.shift();
        if (next === undefined) world.signal('SIGTERM');
        return jsonAnswer({ tasks: next ?? [] });
      },
    });
    const ran = await world.run('operations', 'watch');
    expect(ran).toMatchObject({ code: 0, stderr: expect.stringContaining('retrying') });
    expect(ran.stdout.split('\n')).toEqual([
      'remove\tb\t\trunning\tt1',
      'remove\tb\ttell\tfailed\tno node answered',
      'remove\tb\t\tfailed\tt1',
      'remove\tb\t\trunning\tt0',
      '',
    ]);
  });

  test('watch --json prints each change as a line', async () => {
    const states = [operation('running'), operation('running'), failed];
    const world = { answer: script({ 'GET /v1/cluster/tasks/t1': states.map(jsonAnswer) }) };
    const { code, stdout } = await run(world, 'operations', 'watch', 't1', '--json');
    expect(code).toBe(3);
    expect(
      stdout
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line)),
    ).toEqual([operation('running'), failed]);
  });
});
