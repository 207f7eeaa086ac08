import { describe, expect, test } from 'vitest';
import { WARNINGS, warningNotices } from '../../src/api/status/notices.js';
import type { Overview, OverviewNode } from '../../src/api/status/overview-json.js';
import { assess } from '../../src/operations/assessment.js';
import type { NodeFacts } from '../../src/operations/node-facts.js';
import { clusterOf, conditionOf } from '../../src/page/cluster.js';
import { chartOf, idleText, Rates } from '../../src/page/figures.js';
import { findingsOf } from '../../src/page/findings.js';
import { duration, stateText } from '../../src/page/format.js';
import { textOf } from '../../src/page/happenings.js';
import { CHARACTER, isLeft, LABEL_GAP, layoutOf, namedIn, namedTransientsIn } from '../../src/page/layout.js';
import { labelsFor, ShortNames } from '../../src/page/names.js';
import { shownValue } from '../../src/page/value.js';

const CALM = { pending: 0, refused: 0 };

function node(id: string, parts: Partial<OverviewNode> = {}): OverviewNode {
  const place = { address: '10.0.0.1', http_port: 8080, enclave: 'default' };
  return { id, ...place, state: 'alive', failed_probes: 0, self: id === 'a', ...parts };
}

function overview(nodes: readonly OverviewNode[], parts: Partial<Overview> = {}): Overview {
  const live = nodes.filter(({ state }) => state === 'alive').length;
  const quorum = Math.floor(Math.min(nodes.length, 3) / 2) + 1;
  const waiting = parts.unready?.[0];
  const facts = nodes.map((one) => ({ ...one, isSelf: one.self, ...(one.self && waiting && { answer: { waiting } }) }));
  const attachment = { parent: parts.parent ?? undefined, isCutOff: parts.parent_cut_off === true };
  return {
    assessment: assess(facts, 3, parts.role === 'transient' ? attachment : undefined),
    ...{ node_id: 'a', version: '1', network: 'private', cluster: null, enclave: 'default', role: 'substrate' },
    ...{
      cluster_id: 'c1',
      other_clusters: [],
      parent: null,
      uptime_ms: 0,
      memory_bytes: 0,
      storage: { keys: 0, bytes: 0, max_bytes: null },
      unready: [],
      alone: null,
    },
    writes: { quorum: 0, pending: 0, refused: 0, received: 0, waiting: 0 },
    enclaves: [{ name: 'default', replicas: nodes.length, live, quorum }],
    calls: { reads: 0, writes: 0, counters: 0, queues: 0, failed: 0, full: 0 },
    contents: '',
    notices: warningNotices(parts),
    queues: [],
    queues_total: 0,
    nodes,
    ...parts,
  };
}

/** The headline's article, if each node has these extra facts. */
function topicWith(nodes: readonly OverviewNode[], ...extras: readonly Partial<NodeFacts>[]): string | undefined {
  const facts = nodes.map((one, at) => ({ ...one, isSelf: one.self, ...extras[at] }));
  const seen = overview(nodes, { assessment: assess(facts, 3) });
  return findingsOf(seen, clusterOf(seen), CALM)[0]?.advice;
}

function said(seen: Overview, recent = CALM): readonly string[] {
  return findingsOf(seen, clusterOf(seen), recent).map(({ text, time = '' }) => text + time);
}

describe("the page's findings", () => {
  const dead = node('c', { state: 'dead', last_heard_ms: 12_000, children: ['laptop'] });

  test('keep the healthy headline above advice on zones', () => {
    const zones = { survives: false, detail: 'losing zone a would stop locks', advice: 'add a node', list: [] };
    const texts = said(overview([node('a'), node('b')], { zones }));
    expect(texts[0]).toBe('Healthy: both nodes are up.');
    expect(texts.at(-1)).toBe('Losing zone a would stop locks. Add a node.');
  });

  test('show a rejected file as an error in a healthy cluster', () => {
    const rejected = {
      detail: 'b cannot reload the TLS files',
      advice: 'fix the file',
      files: [{ file: 'tls', nodes: ['b'], reason: 'empty' }],
    };
    const seen = overview([node('a'), node('b')], { rejected });
    expect(findingsOf(seen, clusterOf(seen), CALM).slice(0, 2)).toMatchObject([
      { tone: 'bad', text: 'Healthy, with a warning: both nodes are up.' },
      { tone: 'bad', text: 'Error: ', time: 'b cannot reload the TLS files; fix the file.', advice: 'rejected' },
    ]);
  });

  test('warn about an expiry in a healthy cluster', () => {
    const expiring = { detail: 'the CA of a expires in 3 days' };
    expect(said(overview([node('a')], { expiring }))).toContain('Warning: the CA of a expires in 3 days.');
  });

  test('describe a healthy cluster', () => {
    expect(said(overview([node('a'), node('b', { children: ['laptop'] }), node('c')]))).toEqual([
      'Healthy: all 3 nodes are up.',
      '3 of 3 replicas are up, and a write needs 2.',
      'laptop is attached to b.',
    ]);
  });

  test.each([
    [7, 3, '7 of 7 voters are up, and a majority is 4. Up to 3 may fail.'],
    [5, 1, '5 of 7 voters are up, and a majority is 4. Up to 1 more may fail.'],
    [4, 0, '4 of 7 voters are up, and a majority is 4. None may fail.'],
    [3, 0, '3 of 7 voters are up, and a majority is 4.'],
  ])('say how many voters may fail if %i are up', (live, mayFail, text) => {
    const voters = { total: 7, live, needed: 4, may_fail: mayFail };
    expect(said(overview([node('a'), node('b')], { voters }))).toContain(text);
  });

  test('link to the forced removal if an ordinary one would be refused', () => {
    const seen = overview([node('a'), node('b', { state: 'dead' }), dead]);
    expect(findingsOf(seen, clusterOf(seen), CALM)[0]?.advice).toBe('lost');
  });

  test('describe a single node', () => {
    expect(said(overview([node('a')]))).toEqual([
      'a is alone, so its writes are not replicated.',
      'Healthy: the only node is up.',
    ]);
  });

  test('report a removal first', () => {
    const unready = ['removed by b'];
    expect(said(overview([node('a', { state: 'removed' }), node('b'), node('c')], { unready }))).toEqual([
      'Removed: a serves no clients: removed by b.',
    ]);
  });

  test('link to no advice about missing nodes if all nodes are up', () => {
    const assessment = { state: 'degraded', detail: 'b is out of storage; writes may return 507' } as const;
    const seen = overview([node('a'), node('b')], { assessment });
    expect(findingsOf(seen, clusterOf(seen), CALM)[0]).not.toHaveProperty('advice');
  });

  test('describe a dead node that leaves a quorum, and its orphaned transient', () => {
    expect(said(overview([node('a'), node('b'), dead]))).toEqual([
      'Degraded: c is down; writes still work.',
      'c has not responded for 12 s.',
      '2 of 3 replicas are up, and a write needs 2. One more failure would break the quorum.',
      'laptop has lost the node that it was attached to.',
    ]);
  });

  test('report a lost quorum first', () => {
    const suspect = node('b', { state: 'suspect', failed_probes: 2 });
    expect(said(overview([node('a'), suspect, dead]), { pending: 4, refused: 0 })).toEqual([
      "No quorum: c is down; b is not answering; writes return 202, and quorum reads fail; the clients' default reads and writes fail.",
      'c has not responded for 12 s.',
      '1 of 3 replicas is up, and a write needs 2.',
      'b may be down: it missed 2 probes.',
      'laptop has lost the node that it was attached to.',
      'Some writes did not reach a quorum in time: 4 recently on a.',
    ]);
  });

  test('keep the healthy headline above writes that failed earlier', () => {
    const seen = overview([node('a'), node('b')]);
    const findings = findingsOf(seen, clusterOf(seen), { pending: 4, refused: 7 });
    expect(findings[0]).toMatchObject({ tone: 'good', text: 'Healthy: both nodes are up.' });
    expect(findings.slice(-2)).toMatchObject([
      { tone: 'warn', time: '7 recently on a.' },
      { tone: 'warn', time: '4 recently on a.' },
    ]);
  });

  test('list an enclave without a quorum before the good news, with advice', () => {
    const lost = node('d', { state: 'dead', enclave: 'reports', last_heard_ms: 12_000 });
    const enclaves = [
      { name: 'default', live: 3, replicas: 3, quorum: 2 },
      { name: 'reports', live: 0, replicas: 1, quorum: 1 },
    ];
    const seen = overview([node('a'), node('b'), node('c'), lost], { enclaves });
    expect(findingsOf(seen, clusterOf(seen), CALM).map(({ tone, text, advice }) => [tone, text, advice])).toEqual([
      ['bad', 'Degraded: d is down; writes still work outside enclave reports.', 'lost'],
      ['warn', 'd has not responded', undefined],
      ['good', '3 of 3 replicas are up, and a write needs 2.', undefined],
    ]);
  });

  test('warn about another cluster, and link to the advice', () => {
    const notices = warningNotices({ other_cluster: { detail: 'b:1 is in c2', command: 'repram-node merge b:1' } });
    const seen = overview([node('a'), node('b'), node('c')], { notices });
    expect(findingsOf(seen, clusterOf(seen), CALM).filter(({ tone }) => tone !== 'good')).toMatchObject([
      { tone: 'warn', text: 'Healthy, with a warning: all 3 nodes are up.' },
      { tone: 'warn', time: 'b:1 is in c2.', advice: 'other', notice: { command: 'repram-node merge b:1' } },
    ]);
  });

  test('describe a transient with and without a parent', () => {
    const transient = (parent: string | null, parts: Partial<Overview> = {}) =>
      overview([node('a'), node('b')], { role: 'transient', parent, enclaves: [], ...parts });
    expect(said(transient('b'))).toContain('Healthy: writes to a go through b.');
    expect(said(transient(null))[0]).toMatch(/^No quorum: a has no parent/);
    expect(said(transient('b', { parent_cut_off: true }))[0]).toMatch(/parent, b, is cut off from the majority/);
  });
});

test.each<[Partial<OverviewNode>, string[]]>([
  [{ state: 'left' }, ['a']],
  [{ state: 'removed' }, ['a']],
  [{ state: 'left', voter: true }, ['a', 'b']],
  [{ state: 'dead' }, ['a', 'b']],
])('lists a former member that is %j and has attached, and the members %j', (former, members) => {
  const { substrates, transients } = clusterOf(overview([node('a', { children: ['b'] }), node('b', former)]));
  expect(substrates.map(({ id }) => id)).toEqual(members);
  expect(transients).toMatchObject([{ id: 'b', parent: 'a' }]);
});

test('lists this node first, and the rest in natural order', () => {
  const seen = overview([node('n3', { self: true }), node('n1'), node('n10'), node('n2', { children: ['t10', 't9'] })]);
  const { substrates, transients } = clusterOf(seen);
  expect([substrates, transients].map((nodes) => nodes.map(({ id }) => id))).toEqual([
    ['n3', 'n1', 'n2', 'n10'],
    ['t9', 't10'],
  ]);
});

test.each([
  [1, 0, 620, 540],
  [3, 100, 620, 540],
  [30, 60, 358, 390],
  [200, 400, 620, 540],
])('fits %i nodes and %i attached nodes into the diagram', (count, attached, width, height) => {
  const nodes = Array.from({ length: count }, (_, index) => ({ id: `n${index}`, enclave: 'default' }) as OverviewNode);
  const transients = Array.from({ length: attached }, (_, index) => {
    return { id: `t${index}`, parent: `n${index % count}`, isSelf: false, isAdrift: false };
  });
  const layout = layoutOf([nodes], { substrates: nodes, transients }, width, height);
  expect(layout.transients).toHaveLength(attached);
  expect(2 * layout.size).toBeLessThanOrEqual(layout.spacing);
  const middleX = width / 2;
  const middleY = height / 2;
  for (const { x, y } of [...layout.substrates, ...layout.transients]) {
    expect(Math.hypot(x - middleX, y - middleY)).toBeLessThanOrEqual(Math.min(width, height) / 2);
  }
});

test.each([358, 620])('labels of attached nodes do not overlap in a diagram %i pixels wide', (width) => {
  const node = { id: 'n1', enclave: 'default' } as OverviewNode;
  const transients = Array.from({ length: 6 }, (_, index) => {
    return { id: `agent-of-team-${index}`, parent: 'n1', isSelf: index === 4, isAdrift: false };
  });
  const layout = layoutOf([[node]], { substrates: [node], transients }, width, width);
  const ids = namedTransientsIn(layout);
  expect(ids).toContain('agent-of-team-4');
  const boxes = layout.transients
    .filter(({ item }) => ids.has(item.id))
    .map(({ item, x, y, angle }) => ({ y, from: isLeft(angle) ? x - item.id.length * CHARACTER : x, id: item.id }));
  for (const one of boxes) {
    for (const other of boxes) {
      if (one === other) continue;
      const areApart = Math.abs(one.from - other.from) >= one.id.length * CHARACTER || Math.abs(one.y - other.y) >= 12;
      expect([one.id, other.id, areApart]).toEqual([one.id, other.id, true]);
    }
  }
});

test.each([3, 20, 40, 200])('labels of %i nodes on a phone end before the centre and before they meet', (count) => {
  const nodes = Array.from({ length: count }, (_, index) => node(`n${index}`, { self: index === 0 }));
  const layout = layoutOf([nodes], { substrates: nodes, transients: [] }, 358, 390);
  const { ids, length } = namedIn(layout);
  const inner = layout.radius - layout.size - LABEL_GAP - length * CHARACTER;
  expect(ids.size).toBe(count < 200 ? count : 1);
  expect(inner).toBeGreaterThan(65);
  expect((2 * Math.PI * inner) / ids.size).toBeGreaterThan(12);
});

describe('long node ids', () => {
  const twenty = (idOf: (index: number) => string) => Array.from({ length: 20 }, (_, index) => idOf(index));
  const workers = twenty((index) => `repram-prod-worker-${index}.cluster.internal`);

  test.each([
    ['differ in the middle', workers],
    ['include one that is unlike the others', [...workers, 'node-3559755bd73b3db4']],
    ['have no punctuation', twenty((index) => `repramproduction${index}clusterinternal`)],
    ['differ in two places', twenty((index) => `prod-${['frankfurt', 'amsterdam'][index % 2]}-${index >> 1}.internal`)],
    ['repeat their words', twenty((index) => `ip-10-0-${index % 2}-${index}.ec2.internal`)],
  ])('get different labels if they %s', (_, ids) => {
    const labelOf = labelsFor(ids);
    const labels = ids.map((id) => labelOf(id, 8));
    expect(new Set(labels).size).toBe(ids.length);
    expect(labels.filter(({ length }) => length > 8)).toEqual([]);
  });

  test('lose their shared start and end in sentences, and short ids stay whole', () => {
    const names = new ShortNames([...workers, 'laptop-1', 'laptop-2']);
    expect(names.inText(`${workers[1]}, ${workers[12]} and laptop-1`)).toBe('worker-1, worker-12 and laptop-1');
    expect(names.partsOf(workers[1] ?? '')).toEqual(['repram-prod-', 'worker-1', '.cluster.internal']);
  });

  test("stay whole if the short name is another node's id", () => {
    expect(new ShortNames([...workers, 'worker-1']).of(workers[1] ?? '')).toBe(workers[1]);
  });
});

test('the command to merge names the first other cluster, and has no shell syntax', () => {
  const otherClusters = ['fd00::7', '10.0.0.7'].map((host, at) => ({ id: `c${at}`, address: { host, port: 8080 } }));
  expect(WARNINGS.other_cluster.value({ core: { formation: { otherClusters } } as never, view: undefined })).toEqual({
    detail: expect.stringMatching(/fd00::7.*another cluster, c0; 10.0.0.7:8080 .*c1/),
    command: "repram-node merge '[fd00::7]:8080'",
  });
});

test('an empty chart is replaced by a note', () => {
  const idle = { reads: 0, writes: 0, counters: 0, queues: 0, failed: 0, pending: 0, received: 3, counts: CALM };
  expect(idleText([idle])).toBe('Client calls will appear here');
  for (const row of ['reads', 'writes', 'counters', 'queues']) expect(idleText([idle, { ...idle, [row]: 1 }])).toBe('');
});

test('the chart stacks the kinds of calls, and marks even a rare failure', () => {
  const calls = { reads: 3000, writes: 2000, counters: 0, queues: 1000 };
  expect(Object.fromEntries(chartOf([{ ...calls, failed: 1, pending: 0, received: 0, counts: CALM }]))).toEqual({
    reads: 'M236 60.0h3v-30.0h-3z',
    writes: 'M236 30.0h3v-20.0h-3z',
    counters: '',
    queues: 'M236 10.0h3v-10.0h-3z',
    pending: '',
    failed: 'M236 70.0h3v-4.0h-3z',
  });
});

test.each([
  ['full', { full: true }, 'full'],
  ['stalling', { lagging: true }, 'slow'],
  ['disk failing', { unwritable: true }, undefined],
])('a node that reports "%s" stands out, and is not treated as missing', (problem, answer, topic) => {
  const troubled = node('b', { problems: [problem] });
  expect([conditionOf(troubled), stateText(troubled)]).toEqual(['troubled', problem]);
  expect(topicWith([node('a'), troubled], {}, { answer })).toBe(topic);
});

test.each<Partial<NodeFacts>>([{ state: 'dead' }, { answer: { full: true } }])(
  'a volunteer with %j does not change the advice for a stalling root',
  (volunteer) => {
    const root = { isRoot: true, answer: { lagging: true } } as const;
    expect(topicWith([node('a'), node('v')], root, { uncounted: 'non-voting', ...volunteer })).toBe('slow');
  },
);

test('advises no removal while healing is under way', () => {
  expect(
    topicWith([node('a'), node('b'), node('c', { state: 'dead' })], {}, {}, { healing: 'under way' }),
  ).toBeUndefined();
});

const WAITING = { answer: { blocked: { seconds: 60 } } };
test.each<[string, ...Partial<NodeFacts>[]]>([
  ['down', {}, {}, { state: 'suspect' }],
  ['down', {}, {}, { state: 'dead', healing: 'stuck' }],
  ['slow', {}, {}, { id: '--force', answer: { lagging: true } }],
  ['blocked', WAITING, {}, { state: 'dead' }],
  ['lost', WAITING, { state: 'dead' }, { state: 'dead' }],
  ['roots', { uncounted: 'non-voting' }, { isRoot: true }, { isRoot: true, state: 'suspect' }],
  ['roots', { uncounted: 'non-voting' }, { isRoot: true, state: 'dead' }, { isRoot: true, state: 'dead' }],
])('links to "%s" for the nodes %j, %j and %j', (topic, ...extras) => {
  expect(topicWith([node('a'), node('b'), node('c')], ...extras)).toBe(topic);
});

test('rejected tasks count as rejected writes', () => {
  const rates = new Rates();
  const calls = { reads: 0, writes: 0, counters: 4, queues: 6, failed: 6, full: 6 };
  rates.add(overview([node('a')]));
  rates.add(overview([node('a')], { uptime_ms: 2000, calls }));
  expect(rates.samples).toMatchObject([{ counters: 2, queues: 3, failed: 3, counts: { refused: 6 } }]);
});

test('the end of a search for peers reads correctly after a first start', () => {
  expect(textOf({ id: 1, at: '', kind: 'recovery-ended', outcome: 'recovered' })).toBe('this node found its peers');
});

test('shows a value as text if possible, and as a hex dump otherwise', () => {
  expect(shownValue(Buffer.from('grüße\n'))).toEqual({ kind: 'text, 8 B', text: 'grüße\n' });
  expect(shownValue(Buffer.from('\xffREPRAM\x01', 'latin1')).kind).toBe('encrypted, 8 B');
  const { kind, text } = shownValue(Uint8Array.of(0x89, 0x50, 0x4e, 0x47, 0));
  expect(kind).toBe('binary, 5 B');
  expect(text).toMatch(/^0000 {2}89 50 4e 47 00 +·PNG·$/);
});

test.each([
  [119, '119 s'],
  [179, '2 min 59 s'],
  [3600, '60 min'],
  [179 * 60, '2 h 59 min'],
  [3 * 3600 + 59, '3 h'],
  [71 * 3600, '2 d 23 h'],
])('shows %i seconds as "%s"', (seconds, text) => {
  expect(duration(1000 * seconds)).toBe(text);
});
