import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, test, vi } from 'vitest';
import { eventually, freePort, NodeProcess } from '../../scripts/lib/node-process.js';
import { isPythonUsable, NO_PYTHON, pythonSucceeds } from '../../scripts/lib/python.mjs';
import { ERROR_CODES } from '../../src/client/index.js';
import { startDivided } from '../contract/support/divided-nodes.js';
import { startTestNode } from '../contract/support/test-node.js';
import { Certificates } from '../support/certificates.js';
import { earlierRelease } from '../support/earlier-release.js';
import { ProcessCluster } from '../support/process-cluster.js';
import { PYTHON_TESTS_MS, pythonTestClasses, runPythonTests } from '../support/python-tests.js';

vi.setConfig({ testTimeout: PYTHON_TESTS_MS });

const TOKEN = 'token-of-the-python-client';

const cluster = new ProcessCluster({ REPRAM_MIN_TTL: '2' });
const hasPython = isPythonUsable();

/** The classes that this file runs. */
const listed: string[] = [];

function classes(...names: string[]): string[] {
  listed.push(...names);
  return names;
}

beforeAll(async () => {
  if (hasPython) await cluster.start(3);
});
beforeEach(({ skip }) => skip(!hasPython, NO_PYTHON));
afterAll(() => cluster.stop());

// Slow classes come first, so that none of them runs alone at the end.
test.concurrent.for(
  classes(
    'test_deadlines.Deadlines',
    'test_waiting.Waits',
    'test_outages.Outages',
    'test_defaults.Healthy',
    'test_defaults.Requests',
    'test_async.Async',
    'test_repeats.RequestIds',
    'test_lines.Lines',
    'test_claims.Renewals',
    'test_values.Values',
    'test_updates.Updates',
    'test_updates.Holds',
    'test_updates.CacheValues',
    'test_claims.Claims',
    'test_outcomes.Outcomes',
    'test_lost_leases.Workers',
    'test_waiting.Sockets',
    'test_sleep.Sleep',
    'test_forks.Forks',
    'test_proxies.Proxies',
    'test_connections.RateLimits',
    'test_encryption.Secrets',
    'test_connections.Connections',
    'test_claims.Interruptions',
    'test_ttls.Presences',
    'test_ttls.Ttls',
    'test_counters.Counters',
    'test_queues.Queues',
    'test_queues.AsyncQueues',
    'test_task_lists.Lists',
    'test_task_lists.Attempts',
    'test_values.ManyValues',
    'test_many.Many',
    'test_many.TimeoutsOfLeases',
    'test_values.Enums',
    'test_errors.Codes',
    'test_upstream.Sopholeth',
    'test_clusters.StandIns',
    'test_clusters.Choice',
    'test_clusters.Growth',
    'test_clusters.Enclaves',
    'test_clusters.Tokens',
    'test_members.Learning',
    'test_members.Strays',
    'test_doubt.Refusals',
    'test_doubt.EndedLeases',
    'test_repeats.Serials',
    'test_repeats.Policy',
    'test_repeats.OldAdds',
    'test_unconfirmed.Deletes',
    'test_unconfirmed.Failover',
    'test_unconfirmed.Repeats',
    'test_unconfirmed.Table',
  ),
)('%s passes on three nodes', (name) =>
  runPythonTests(name, cluster.nodes, { ERROR_CODES: JSON.stringify(ERROR_CODES) }),
);

test.concurrent.for(classes('test_encryption.Encryption', 'test_outcomes.Encryption', 'test_many.Encrypted'))(
  '%s passes with the cryptography package',
  async (name, { skip }) => {
    skip(!pythonSucceeds('import cryptography'), "Python's cryptography package is not installed");
    await runPythonTests(name, cluster.nodes);
  },
);

test.concurrent.for(classes('test_access.Token', 'test_access.NotAllowed'))(
  '%s passes on a node that needs a token',
  async (name) => {
    const node = await startTestNode({ clientToken: TOKEN });
    await runPythonTests(name, [node], { TOKEN }).finally(() => node.stop());
  },
);

test.concurrent.for(classes('test_outcomes.FullNode', 'test_defaults.SmallNode'))(
  '%s passes on a small node',
  async (name) => {
    const node = await startTestNode({ maxStorageBytes: 2 ** 20 });
    await runPythonTests(name, [node]).finally(() => node.stop());
  },
);

test.concurrent.for(classes('test_examples.Examples'))('%s passes on an empty node', async (name) => {
  const node = await startTestNode();
  await runPythonTests(name, [node]).finally(() => node.stop());
});

test.concurrent.for(classes('test_access.Https'))('%s passes on a node with a custom CA', async (name, context) => {
  const certificates = await Certificates.create('ca');
  context.onTestFinished(() => certificates.remove());
  const files = await certificates.issue('ca', 'node', { names: ['127.0.0.1', 'node.invalid'] });
  const node = await startTestNode(files);
  const env = { CA_FILE: files.tlsCaFile, CERT_FILE: files.tlsCertFile, KEY_FILE: files.tlsKeyFile };
  await runPythonTests(name, [node], env).finally(() => node.stop());
});

test.concurrent.for(classes('test_clusters.TwoClusters'))('%s passes with a second cluster', async (name) => {
  const other = await startTestNode();
  await runPythonTests(name, [...cluster.nodes, other]).finally(() => other.stop());
});

test.concurrent.for(classes('test_errors.TooOld'))('%s passes with a node of 0.9.0', async (name, { skip }) => {
  const command = earlierRelease(skip, '0.9.0');
  const node = new NodeProcess('earlier', await freePort(), {});
  try {
    await node.start({ command });
    // The test reads this queue without retrying, and a lone node has no voters at first.
    await eventually(
      async () => (await node.request('/v1/queues/q')).status === 200,
      'the node to have voters',
      60_000,
    );
    await runPythonTests(name, [node, ...cluster.nodes]);
  } finally {
    await node.kill();
  }
});

test.concurrent('every class in test/python runs exactly once', async () => {
  expect(listed.toSorted()).toEqual((await pythonTestClasses()).toSorted());
});

// This suite starts after the tests above. It stops nodes, and `startDivided` watches every node in this process.
describe('failover', () => {
  test.for(classes('test_failover.CutOff'))('%s passes on a divided cluster', async (name) => {
    const { nodes, stop } = await startDivided();
    await runPythonTests(name, nodes).finally(stop);
  });

  const [failing] = classes('test_failover.FailingNode');
  test.for(['killed', 'frozen'])("no call raises if the client's own node is %s", async (how) => {
    const own = new ProcessCluster();
    try {
      await runPythonTests(`${failing}.test_${how}`, (await own.start(3)).nodes);
    } finally {
      await own.stop();
    }
  });

  test.for(classes('test_members.Departures'))('%s passes while nodes stop', async (name, { onTestFinished }) => {
    const own = new ProcessCluster();
    onTestFinished(() => own.stop());
    await runPythonTests(name, (await own.start(3)).nodes);
  });

  test.for([
    [...classes('test_defaults.NoMajority'), '1s'],
    [...classes('test_many.Timeouts'), '5s'],
    [...classes('test_defaults.Weak'), '0'],
  ] as [string, string][])('%s passes with a write timeout of %s', async ([name, timeout], { onTestFinished }) => {
    const own = new ProcessCluster({ REPRAM_WRITE_TIMEOUT: timeout });
    onTestFinished(() => own.stop());
    await runPythonTests(name, (await own.start(3)).nodes);
  });

  test.for(classes('test_defaults.Restart'))('%s passes on a lone node', async (name, { onTestFinished }) => {
    const state = await mkdtemp(join(tmpdir(), 'repram-python-'));
    onTestFinished(() => rm(state, { recursive: true }));
    const node = new NodeProcess('lone', await freePort(), { XDG_STATE_HOME: state });
    for (const phase of ['before', 'after']) {
      await node.start();
      await runPythonTests(`${name}.test_${phase}`, [node]).finally(() => node.stop());
    }
  });

  // KilledNode must run last because it kills a node.
  const inOrder = classes('test_failover.HungNode', 'test_failover.KilledNode');
  test(`${inOrder.join(' and ')} pass while a node fails`, async () => {
    for (const name of inOrder) await runPythonTests(name, cluster.nodes);
  });
});
