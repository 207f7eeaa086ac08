import { describe, expect, test } from 'vitest';
import type { StreamEvent } from '../../../../src/api/events/node-event.js';
import { formatEvent } from '../../../../src/network/http/replies.js';
import type { HttpStream } from '../../../../src/network/requests/http-call.js';
import { FakeWorld, failing, jsonAnswer, run } from '../harness.js';

describe('status', () => {
  const status = {
    status: 'healthy',
    node_id: 'n\u001b',
    network: 'private',
    enclave: 'e',
    uptime: '1s',
    memory: { rss: 7 },
    goroutines: 12,
  };
  const world = { answer: () => jsonAnswer(status) };
  const assessedAs = (state: string) => ({ ...status, assessment: { state, detail: '' } });

  test('prints tab-separated fields without a terminal, including those from other implementations', async () => {
    const { stdout } = await run(world, 'status');
    expect(stdout).toBe(
      'status\thealthy\nnode_id\tn\\x1b\nnetwork\tprivate\nenclave\te\nuptime\t1s\nmemory.rss\t7\ngoroutines\t12\n',
    );
  });

  test('puts the column names above the same rows with --header', async () => {
    const { stdout } = await run(world, 'status');
    expect((await run(world, 'status', '--header')).stdout).toBe(`FIELD\tVALUE\n${stdout}`);
    expect((await run({ ...world, tty: true }, 'status', '--header')).stdout).toMatch(/^FIELD +VALUE\nstatus /);
  });

  test('rejects --header with --json', async () => {
    const ran = await run(world, 'status', '--header', '--json');
    expect(ran).toMatchObject({ code: 2, stdout: '', stderr: expect.stringMatching(/--header.*--json/) });
  });

  test('shows a node whose transfers keep timing out as "stalled", with the reason', async () => {
    const { stdout } = await run(
      { answer: () => jsonAnswer({ ...assessedAs('stalled'), stalled: 'check the MTU' }) },
      'status',
    );
    expect(stdout.split('\n')).toEqual(expect.arrayContaining(['status\tstalled', 'stalled\tcheck the MTU']));
  });

  test.each([
    ['healthy', 'not ready'],
    ['draining', 'draining'],
  ])('shows a waiting node that reports %s as "%s", with the reason', async (own, shown) => {
    const waiting = {
      ...assessedAs(shown),
      status: own,
      waiting: 'looking for its cluster',
      quorum: { needed: 2, live: 1 },
    };
    const lines = (await run({ answer: () => jsonAnswer(waiting) }, 'status')).stdout.split('\n');
    expect(lines).toEqual(expect.arrayContaining([`status\t${shown}`, 'waiting\tlooking for its cluster']));
    expect(JSON.parse((await run({ answer: () => jsonAnswer(waiting) }, 'status', '--json')).stdout)).toEqual(waiting);
  });

  test("shows the node's assessment of the cluster, and still exits with 0", async () => {
    const assessment = { state: 'degraded', detail: 'b is down; writes still work', advice: 'restart it' };
    const notices = [
      { code: 'state', level: 'error', message: 'degraded: b is down; writes still work' },
      { code: 'down', level: 'advice', message: 'restart it' },
    ];
    const assessed = { answer: () => jsonAnswer({ ...status, assessment, notices }) };
    const { code, stdout, calls } = await run({ ...assessed, tty: true }, 'status');
    expect([code, calls[0]?.path]).toEqual([0, '/v1/status?verbose']);
    expect(stdout).toMatch(/^status +degraded: b is down; writes still work\nadvice +restart it\n/);
    expect((await run(assessed, 'status')).stdout).toMatch(/^status\tdegraded\n/);
  });

  test.each([
    [7, 3, '3 may fail'],
    [5, 1, '1 more may fail'],
    [4, 0, 'none may fail'],
    [3, 0, 'locks, counters, queues, deletes and conditional writes fail'],
  ])('says how many voters may fail if %i are up', async (live, mayFail, text) => {
    const world = { answer: () => jsonAnswer({ ...status, voters: { total: 7, live, needed: 4, may_fail: mayFail } }) };
    expect((await run({ ...world, tty: true }, 'status')).stdout).toContain(`${live} of 7 up, 4 needed; ${text}\n`);
    expect((await run(world, 'status')).stdout).toContain(`voters.may_fail\t${mayFail}\n`);
  });

  test.each([
    ['a:1', 'http://a:1'],
    ['[::1]:1', "'http://[::1]:1'"],
  ])('prints an advised command on one line, with the URL of %s', async (url, word) => {
    const advice = 'if all of the missing nodes are gone for good, run "repram-node nodes rm --dead"';
    const assessment = { state: 'degraded', detail: 'b is down', advice };
    const notices = [{ code: 'down', level: 'advice', message: advice, command: 'repram-node nodes rm --dead' }];
    const shown = async (fields: object, tty = true) =>
      (await run({ answer: () => jsonAnswer({ ...status, ...fields }), tty }, 'status', '--url', url)).stdout;
    expect(await shown({ assessment, notices })).toContain(`"repram-node nodes rm --dead --url ${word}"`);
    expect(await shown({ assessment, notices }, false)).toContain(`"url":"http://${url}"`);
  });

  test('shows a notice that it has never heard of, and keeps the URL of another node', async () => {
    const notices = [{ code: 'new', level: 'warning', message: 'look at b', command: 'repram-node du', url: 'b:1' }];
    const { stdout } = await run(
      { answer: () => jsonAnswer({ ...status, notices }), tty: true },
      'status',
      '--url',
      'a:1',
    );
    expect(stdout).toMatch(/^warning +look at b\ncommand +"repram-node du --url b:1"\n/);
  });

  test('adds the URL to the advice of next, and to a blocked call', async () => {
    const verdict = { ok: false, detail: 'run "repram-node begin"', command: 'repram-node begin' };
    const hint = '(add --url http://a:1 to any command for this node)';
    expect((await run({ answer: () => jsonAnswer(verdict) }, 'next', '--url', 'http://a:1')).stdout).toContain(hint);
    const answer = () => ({ ...jsonAnswer('blocked'), status: 503 });
    expect((await run({ answer }, 'nodes', 'ls', '--url', 'http://a:1')).stderr).toContain(hint);
  });

  test('keeps the raw fields for --all on a terminal, and prints no JSON there', async () => {
    const list = { expires_unix_seconds: 0, nodes: ['a:1', 'b:1'], key: 'k' };
    const omega = { state: 'expired', root: true, trusted_keys: ['k'], last_refresh_unix_seconds: 0, list };
    const answer = () => jsonAnswer({ ...assessedAs('not ready'), omega, waiting: 'no seed answers' });
    const { stdout } = await run({ answer, tty: true }, 'status');
    expect(stdout.split('\n')).toEqual([
      'status     not ready',
      'memory     7 bytes',
      'waiting    no seed answers',
      'root list  expired at 1970-01-01T00:00:00Z',
      'node       n\\x1b, up 1 s, private network, enclave e',
      '',
    ]);
    const all = (await run({ answer, tty: true }, 'status', '--all')).stdout;
    expect(all).toContain(stdout);
    for (const row of [/^omega.list.nodes +a:1, b:1$/m, /^goroutines +12$/m]) expect(all).toMatch(row);
    expect(all).not.toMatch(/[{[]/);
    expect((await run({ answer }, 'status', '--all')).stdout).toBe((await run({ answer }, 'status')).stdout);
  });

  test('describes a lone node in words on a terminal, and keeps the values in a pipe', async () => {
    const answer = () => jsonAnswer({ ...status, members: { up: 0, down: 0 }, rate_limit: null, role: 'substrate' });
    const { stdout } = await run({ answer, tty: true }, 'status', '--all');
    for (const row of [/^members +only this node$/m, /^rate_limit +none$/m, /^role +member$/m])
      expect(stdout).toMatch(row);
    const piped = (await run({ answer }, 'status')).stdout.split('\n');
    expect(piped).toEqual(expect.arrayContaining(['members.up\t0', 'rate_limit\tnull', 'role\tsubstrate']));
  });

  test('shows cluster health and human-readable sizes on a terminal', async () => {
    const members = { up: 0, down: 2 };
    const storage = { keys: 3, bytes: 2048, max_bytes: null };
    const lonely = { ...assessedAs('no quorum'), members, quorum: { needed: 2, live: 1 }, storage };
    const memory = { rss: 94 * 1024 ** 2 };
    const { stdout } = await run({ answer: () => jsonAnswer({ ...lonely, memory }), tty: true }, 'status');
    expect(stdout.split('\n').slice(0, 5)).toEqual([
      'status   no quorum',
      'members  1 up (including this node), 2 down',
      'quorum   no: 1 node alive, 2 needed per write; writes return 202',
      'keys     3, 2.0 KiB',
      'memory   94.0 MiB',
    ]);
  });
});

describe('peers', () => {
  const peers = [
    { id: 'b', address: '::1', http_port: 1, enclave: 'default' },
    { id: 'long-\u202ename', address: '[fe80::1]', http_port: 22, enclave: '' },
  ];
  const world = { answer: () => jsonAnswer({ node_id: 'a', enclave: 'default', peers }) };

  test('prints an aligned table on a terminal, and escapes control characters', async () => {
    expect((await run({ ...world, tty: true }, 'peers')).stdout.split('\n')).toEqual([
      'ID               ADDRESS       ENCLAVE',
      'b                [::1]:1       default',
      'long-\\u202ename  [fe80::1]:22  default',
      '',
    ]);
  });

  test("shows a substrate's children and a transient's parent", async () => {
    const children = [
      { id: 'laptop', enclave: '' },
      { id: 'phone\u202e', enclave: 'e' },
    ];
    const above = { node_id: 'a', enclave: 'default', peers: peers.slice(0, 1), role: 'substrate', children };
    expect((await run({ answer: () => jsonAnswer(above), tty: true }, 'peers')).stdout.split('\n')).toEqual([
      'ID             ADDRESS    ENCLAVE',
      'b              [::1]:1    default',
      'a              this node  default',
      '├ laptop       attached   default',
      '└ phone\\u202e  attached   e',
      '',
    ]);
    const parent = { id: 'b', address: '[::1]', http_port: 1 };
    const below = {
      node_id: 'laptop',
      enclave: 'e',
      peers: peers.slice(0, 1),
      role: 'transient',
      parent,
      children: [],
    };
    expect((await run({ answer: () => jsonAnswer(below) }, 'peers')).stdout).toBe(
      'b\t[::1]:1\tparent\n└ laptop\tthis node, attached\te\n',
    );
  });

  test('shows the nodes that are attached to other members', async () => {
    const at = (id: string, ...ids: string[]) => ({ ...peers[0], id, children: ids.map((id) => ({ id })) });
    const known = { node_id: 'own', enclave: 'e', peers: [at('b', 'own', 'x'), at('c', 'y')], parent: at('b') };
    const { stdout, calls } = await run({ answer: () => jsonAnswer(known) }, 'peers');
    expect(calls[0]?.path).toBe('/v1/topology?children');
    expect(stdout.split('\n')).toEqual([
      'c\t[::1]:1\tdefault',
      '└ y\tattached\tdefault',
      'b\t[::1]:1\tparent',
      '├ x\tattached\tdefault',
      '└ own\tthis node, attached\te',
      '',
    ]);
  });

  test('reports no peers on stderr for an empty list, null, or a detached transient', async () => {
    const detached = { role: 'transient', parent: null, children: [] };
    for (const none of [{ peers: [] }, { peers: null }, { peers: [], ...detached }]) {
      const ran = await run({ answer: () => jsonAnswer({ node_id: 'a', enclave: 'e', ...none }) }, 'peers');
      expect(ran).toMatchObject({ code: 0, stdout: '', stderr: 'repram-node: http://localhost:8080 has no peers\n' });
    }
  });
});

const at = '2026-01-01T00:00:00.000Z';

const member = { id: 'b', address: '::1', http_port: 81, enclave: 'e', state: 'dead' };

const hello = (id: number): StreamEvent => ({ id, at, kind: 'hello', node_id: 'a', members: [member] });

const evicted = (id: number): StreamEvent => ({ id, at, kind: 'evicted', member, cause: '3 failed probes' });

type Act = () => void;

/** A fake node whose nth stream sends the nth list of events and closes. Calls `then` at the end of the last stream. */
function saying(streams: readonly (readonly StreamEvent[])[], then: Act): () => HttpStream {
  let next = 0;
  return () => {
    const events = streams[next++] ?? [];
    const isLast = next >= streams.length;
    return {
      status: 200,
      headers: { 'x-repram-node': '1.0.0' },
      body: (async function* () {
        for (const event of events) yield formatEvent(event);
        if (isLast) then();
      })(),
    };
  };
}

/** Watches a node until it has sent all events, then presses Ctrl-C. */
async function watch(streams: readonly (readonly StreamEvent[])[], tty: boolean, ...flags: readonly string[]) {
  const world: FakeWorld = new FakeWorld({
    tty,
    screen: { columns: 120 },
    stream: saying(streams, () => world.signal('SIGINT')),
  });
  return world.run('watch', ...flags);
}

const answering = (status: number, text: string) => () => ({
  status,
  headers: { 'x-repram-node': '1.0.0' },
  body: (async function* () {
    yield Buffer.from(text);
  })(),
});

describe('watch', () => {
  test('fits a narrow terminal', async () => {
    const stream = saying([[hello(1), evicted(2)]], () => world.signal('SIGINT'));
    const world: FakeWorld = new FakeWorld({ tty: true, screen: { columns: 50 }, stream });
    expect((await world.run('watch')).stdout.split('\n')).toEqual([
      '00:00:00Z  hello             a  1 member',
      '00:00:00Z  evicted           b  [::1]:81  3 failed',
      '                             probes',
      '',
    ]);
  });

  test('colours the kind of an event, and nothing else', async () => {
    const joined: StreamEvent = { id: 3, at, kind: 'joined', member: { ...member, id: 'dead' } };
    const events = [[hello(1), evicted(2), joined]];
    const stream = saying(events, () => world.signal('SIGINT'));
    const world: FakeWorld = new FakeWorld({ tty: true, screen: { columns: 120, hasColors: true }, stream });
    const { stdout } = await world.run('watch');
    const plain = (await watch(events, true)).stdout;
    expect(stdout).toBe(
      plain
        .replace(/evicted +(?= {2})/, '\u001b[31m$&\u001b[39m')
        .replace(/joined +(?= {2})/, '\u001b[32m$&\u001b[39m'),
    );
  });

  test('prints one line per event on a terminal, and escapes control characters', async () => {
    const strange: StreamEvent = { id: 3, at, kind: 'left', member: { ...member, id: 'x\u001b[2J' } };
    const recovery: StreamEvent = { id: 4, at, kind: 'recovery-ended', outcome: 'stopped' };
    const start = { manager: { group: 'g', logical_id: 'L3' }, by: 'a' };
    const healing: readonly StreamEvent[] = [
      { id: 5, at, kind: 'healing-started', ...start },
      { id: 6, at, kind: 'healing-failed', ...start, cause: 'no answer' },
    ];
    const { stdout, code } = await watch([[hello(1), evicted(2), strange, recovery, ...healing]], true);
    expect(stdout.split('\n')).toEqual([
      '2026-01-01T00:00:00.000Z  hello             a                                            1 member',
      '2026-01-01T00:00:00.000Z  evicted           b                     [::1]:81               3 failed probes',
      '2026-01-01T00:00:00.000Z  left              x\\x1b[2J              [::1]:81',
      '2026-01-01T00:00:00.000Z  recovery-ended                                                 stopped',
      '2026-01-01T00:00:00.000Z  healing-started   g/L3                                         by a',
      '2026-01-01T00:00:00.000Z  healing-failed    g/L3                                         no answer, by a',
      '',
    ]);
    expect(code).toBe(0);
  });

  test.each([
    [false, []],
    [true, ['--json']],
  ] as const)('prints events unchanged as JSON lines (terminal: %j, flags: %j)', async (tty, flags) => {
    const { stdout, code } = await watch([[hello(1), evicted(2)]], tty, ...flags);
    expect(
      stdout
        .trimEnd()
        .split('\n')
        .map((line) => JSON.parse(line)),
    ).toEqual([hello(1), evicted(2)]);
    expect(code).toBe(0);
  });

  test('resumes after the last event when the stream closes, and warns once', async () => {
    const ran = await watch([[hello(1), evicted(2)], [], [hello(2)]], false, '--kinds', 'evicted,left');
    expect(ran.streamCalls.map(({ path }) => path)).toEqual([
      '/v1/events?kinds=evicted%2Cleft',
      '/v1/events?kinds=evicted%2Cleft&since=2',
      '/v1/events?kinds=evicted%2Cleft&since=2',
    ]);
    expect(ran.stderr).toBe('repram-node: reconnecting: http://localhost:8080 closed the stream\n');
    const [first = 0, second = 0] = ran.pauses;
    expect(first).toBeGreaterThanOrEqual(250);
    expect(second).toBeGreaterThanOrEqual(500);
  });

  test.each([failing('ECONNREFUSED'), answering(503, 'Shutting down'), answering(429, 'Rate limit exceeded')])(
    'keeps retrying during an outage if it was connected before: %#',
    async (away) => {
      let calls = 0;
      const world: FakeWorld = new FakeWorld({
        stream: () => {
          if (++calls === 2) return away();
          return saying([[hello(calls)]], () => (calls === 3 ? world.signal('SIGTERM') : undefined))();
        },
      });
      expect((await world.run('watch')).code).toBe(0);
      expect(world.streamCalls).toHaveLength(3);
    },
  );

  test.each([
    [failing('ECONNREFUSED'), 5, 'cannot reach http://localhost:8080: connection refused'],
    [answering(404, 'Not found'), 1, 'http://localhost:8080 returned 404: Not found'],
    [answering(503, 'Too many readers of events'), 5, 'returned 503: Too many readers of events'],
    [
      answering(200, 'event: joined\ndata: {"kind":"joined"}\n\n'),
      5,
      'is not a REPRAM node: unexpected response to /v1/events',
    ],
  ])('exits if the first stream fails: %#', async (stream, code, message) => {
    const ran = await run({ stream }, 'watch');
    expect(ran).toMatchObject({ code, stdout: '', pauses: [] });
    expect(ran.stderr).toContain(message);
  });

  test('stops retrying if the node rejects the request', async () => {
    let calls = 0;
    const stream = () => (++calls === 1 ? saying([[hello(1)]], () => undefined)() : answering(404, 'Not found')());
    expect(await run({ stream }, 'watch')).toMatchObject({ code: 1 });
  });

  test('exits once stdout is closed', async () => {
    const stream = saying([[hello(1), evicted(2), evicted(3)]], () => undefined);
    const ran = await run({ stream, closesStdout: true }, 'watch');
    expect(ran.code).toBe(0);
    expect(ran.stdout.trimEnd().split('\n')).toHaveLength(1);
  });

  test('skips event kinds from a later release', async () => {
    const later = { ...evicted(2), kind: 'teleported' } as unknown as StreamEvent;
    const { stdout } = await watch([[hello(1), later, evicted(3)]], false);
    expect(stdout).not.toContain('teleported');
    expect(stdout.trimEnd().split('\n')).toHaveLength(2);
  });
});
