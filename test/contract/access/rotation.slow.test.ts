import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest';
import { freePorts } from '../../../scripts/lib/node-process.js';
import type { NodeConfig } from '../../../src/config/node-config.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import type { HttpAnswer } from '../../../src/network/requests/http-call.js';
import type { RunningNode } from '../../../src/node/node.js';
import { Certificates, type TlsFiles } from '../../support/certificates.js';
import { RecordingLog } from '../../support/ports.js';
import { startTestNode } from '../support/test-node.js';

const OLD = 'old, and long in use';
const NEW = 'new';

/** Delay between two writes. */
const WRITE_PAUSE_MS = 30;

let certificates: Certificates;
let files: TlsFiles;
beforeAll(async () => {
  certificates = await Certificates.create('ca');
  files = await certificates.issue('ca', 'member');
});
afterAll(() => certificates.remove());

let log: RecordingLog;
const nodes: RunningNode[] = [];
beforeEach(() => {
  log = new RecordingLog();
});
afterEach(() => Promise.all(nodes.splice(0).map((node) => node.stop())));

const request = createHttpRequest({ rejectUnauthorized: false });

/** Sends a request to the node's advertised URL, which is HTTPS if the nodes dial each other with TLS. */
function ask({ url: origin }: RunningNode, method: 'GET' | 'PUT', path: string, body?: string): Promise<HttpAnswer> {
  const bytes = body === undefined ? {} : { body: Buffer.from(body) };
  return request({ method, origin, path, ...bytes, timeoutMs: 30_000, maxBytes: 1_000_000 });
}

const textOf = async (node: RunningNode, path: string) => Buffer.from((await ask(node, 'GET', path)).body).toString();

async function metric(node: RunningNode, series: string): Promise<number> {
  const lines = (await textOf(node, '/v1/metrics')).split('\n');
  return Number(lines.find((line) => line.startsWith(`${series} `))?.slice(series.length) ?? Number.NaN);
}

const isComplete = async (node: RunningNode): Promise<boolean> => {
  const { peers } = JSON.parse(await textOf(node, '/v1/topology')) as { readonly peers: readonly unknown[] };
  return peers.length === nodes.length - 1 && (await ask(node, 'GET', '/readyz')).status === 200;
};

/** Waits until all nodes are ready and know each other, as an operator would before stopping the next node. */
const complete = () =>
  expect.poll(async () => (await Promise.all(nodes.map(isComplete))).every((each) => each)).toBe(true);

type RotationRound = Partial<NodeConfig>;

/**
 * Takes three nodes through rounds of rolling restarts while writing to the running ones, then checks that no value was
 * lost.
 */
async function changeNodeByNode(
  [before, ...rounds]: readonly RotationRound[],
  afterRound: () => Promise<void> = async () => undefined,
) {
  const ports = await freePorts(3);
  const peers = ports.map((port) => ({ host: '127.0.0.1', port }));
  const start = async (i: number, round: RotationRound = {}): Promise<void> => {
    nodes[i] = await startTestNode({ nodeId: `n${i}`, httpPort: ports[i] ?? 0, peers, ...round }, log);
  };
  await Promise.all(ports.map((_, i) => start(i, before)));
  await complete();

  const serving = new Set(nodes);
  const missed: string[] = [];
  let count = 0;
  let isOver = false;
  let underWay: Promise<void> | undefined;
  const write = async (key: string): Promise<void> => {
    const node = [...serving][count % serving.size] as RunningNode;
    const { status } = await ask(node, 'PUT', `/v1/data/${key}`, 'v');
    if (status !== 201) missed.push(`${key} on ${node.nodeId}: ${status}`);
  };
  const writing = async (): Promise<void> => {
    for (; !isOver; count++) {
      underWay = write(`k${count}`);
      await underWay;
      await delay(WRITE_PAUSE_MS);
    }
  };
  const changing = async (): Promise<void> => {
    for (const round of rounds) {
      for (const [i, node] of nodes.entries()) {
        serving.delete(node);
        await underWay;
        await node.stop();
        await start(i, round);
        await complete();
        serving.add(nodes[i] as RunningNode);
      }
      await afterRound();
    }
  };
  const changed = changing().finally(() => {
    isOver = true;
  });
  await Promise.all([changed, writing()]);
  expect(missed).toEqual([]);
  // One read at a time per node. Concurrent reads would each need a TLS handshake, and time out on a busy machine.
  const lost: string[] = [];
  const readBack = async (node: RunningNode): Promise<void> => {
    for (let i = 0; i < count; i++) {
      const { status } = await ask(node, 'GET', `/v1/data/k${i}`);
      if (status !== 200) lost.push(`k${i} on ${node.nodeId}: ${status}`);
    }
  };
  await Promise.all(nodes.map(readBack));
  expect(lost).toEqual([]);
}

const refusals = () => Promise.all(nodes.map((node) => metric(node, 'repram_signature_failures_total')));

test('a three-step rolling change of the cluster secret locks out no node and fails no write', async () => {
  const verified = (node: RunningNode, secret: 1 | 2) =>
    metric(node, `repram_signatures_verified_total{secret="${secret}"}`);
  const rounds = [[OLD], [OLD, NEW], [NEW, OLD], [NEW]].map((clusterSecrets) => ({ clusterSecrets }));
  let round = 0;
  await changeNodeByNode(rounds, async () => {
    expect(await refusals()).toEqual([0, 0, 0]);
    if (++round !== 2) return;
    // By now, no node signs with the old secret. An operator must wait for this before removing that secret.
    const [node] = nodes as [RunningNode];
    const byNew = await verified(node, 1);
    const byOld = await verified(node, 2);
    await expect.poll(() => verified(node, 1)).toBeGreaterThan(byNew + 20);
    expect(await verified(node, 2)).toBe(byOld);
  });
  expect(JSON.stringify(log.lines)).not.toContain(OLD);
});

/**
 * Reads a metric that counts unsigned or unencrypted traffic on the most recently restarted node. An operator checks
 * that it is 0 before the last round of restarts.
 */
const lagging = (series: string) => metric(nodes[2] as RunningNode, series);

const OPEN: RotationRound = {};
const BOTH: RotationRound = { clusterSecrets: [NEW], alsoAcceptUnsigned: true };
const SIGNED: RotationRound = { clusterSecrets: [NEW] };

test.each([
  ['gets its first secret', [OPEN, BOTH, SIGNED]],
  ['drops its last secret', [SIGNED, BOTH, OPEN]],
])('a cluster that %s in a rolling restart loses no value and fails no write', async (_what, rounds) => {
  let round = 0;
  await changeNodeByNode(rounds, async () => {
    expect(await refusals()).toEqual([0, 0, 0]);
    if (rounds[++round] === BOTH) expect(await lagging('repram_unsigned_messages_total')).toBe(0);
  });
});

const MODES = ['allow', 'prefer', 'require'] as const;

test.each([
  ['on', false],
  ['off', true],
])('a cluster that turns TLS %s in a rolling restart loses no value and fails no write', async (_what, isTurnedOff) => {
  const steps: readonly RotationRound[] = [OPEN, ...MODES.map((tlsMode) => ({ ...files, tlsMode }))];
  const rounds = isTurnedOff ? steps.toReversed() : steps;
  let round = 0;
  await changeNodeByNode(rounds, async () => {
    if (rounds[++round]?.tlsMode === 'prefer') {
      expect(await lagging('repram_unencrypted_connections_total')).toBe(0);
    }
  });
});
