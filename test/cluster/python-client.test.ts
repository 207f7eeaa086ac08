import { afterAll, beforeAll, test, vi } from 'vitest';
import { isPythonUsable, NO_PYTHON, pythonSucceeds } from '../../scripts/lib/python.mjs';
import { startDivided } from '../contract/support/divided-nodes.js';
import { startTestNode } from '../contract/support/test-node.js';
import { Certificates } from '../support/certificates.js';
import { ProcessCluster } from '../support/process-cluster.js';
import { PYTHON_TESTS_MS, runPythonTests } from '../support/python-tests.js';

vi.setConfig({ testTimeout: PYTHON_TESTS_MS });

const TOKEN = 'token-of-the-python-client';

const cluster = new ProcessCluster({ REPRAM_MIN_TTL: '2' });
const hasPython = isPythonUsable();

beforeAll(async () => {
  if (hasPython) await cluster.start(3);
});
afterAll(() => cluster.stop());

// `test/contract/clients/python-client.test.ts` runs the classes Values, Claims and Codes.
test.concurrent('the Python client updates values, renews claims, and copes with forks and proxies', async ({
  skip,
}) => {
  skip(!hasPython, NO_PYTHON);
  const names = [
    'test_updates.Updates',
    'test_updates.Holds',
    'test_updates.CacheValues',
    'test_claims.Renewals',
    'test_async.Async',
    'test_forks.Forks',
    'test_proxies.Proxies',
    'test_connections.RateLimits',
    'test_encryption.Secrets',
  ];
  await Promise.all(names.map((name) => runPythonTests(name, cluster.nodes)));
});

test.concurrent('the Python client keeps values, and survives dropped connections and time limits', async ({
  skip,
}) => {
  skip(!hasPython, NO_PYTHON);
  await Promise.all(
    ['test_connections.Connections', 'test_claims.Interruptions', 'test_ttls.Presences', 'test_ttls.Ttls'].map((name) =>
      runPythonTests(name, cluster.nodes),
    ),
  );
});

test.concurrent('the Python client counts, works on queues and reads many values', async ({ skip }) => {
  skip(!hasPython, NO_PYTHON);
  await Promise.all(
    [
      'test_counters.Counters',
      'test_queues.Queues',
      'test_queues.AsyncQueues',
      'test_values.ManyValues',
      'test_values.Enums',
    ].map((name) => runPythonTests(name, cluster.nodes)),
  );
});

test.concurrent('the Python client follows a task from start to finish', async ({ skip }) => {
  skip(!hasPython, NO_PYTHON);
  await runPythonTests('test_outcomes.Outcomes', cluster.nodes);
});

test.concurrent('the Python client waits in line for claims and tasks', async ({ skip }) => {
  skip(!hasPython, NO_PYTHON);
  await runPythonTests('test_lines.Lines', cluster.nodes);
});

test.concurrent('waits in Python share sockets, survive errors and leave a silent node', async ({ skip }) => {
  skip(!hasPython, NO_PYTHON);
  await Promise.all(['test_waiting.Waits', 'test_waiting.Sockets'].map((name) => runPythonTests(name, cluster.nodes)));
});

test.concurrent('no attempt of a Python call takes effect after the call has returned', async ({ skip }) => {
  skip(!hasPython, NO_PYTHON);
  await runPythonTests('test_deadlines.Deadlines', cluster.nodes);
});

test.concurrent('the Python client encrypts values', async ({ skip }) => {
  skip(!pythonSucceeds('import cryptography'), "Python's cryptography package is not installed");
  await runPythonTests('test_encryption.Encryption', cluster.nodes);
  await runPythonTests('test_outcomes.Encryption', cluster.nodes);
});

test.concurrent('the Python client sends a token and trusts a custom CA', async ({ skip }) => {
  skip(!hasPython, NO_PYTHON);
  const certificates = await Certificates.create('ca');
  const files = await certificates.issue('ca', 'node', { names: ['127.0.0.1', 'node.invalid'] });
  const nodes = [await startTestNode({ clientToken: TOKEN }), await startTestNode(files)] as const;
  try {
    await Promise.all([
      runPythonTests('test_access.Token', [nodes[0]], { TOKEN }),
      runPythonTests('test_access.Https', [nodes[1]], {
        CA_FILE: files.tlsCaFile,
        CERT_FILE: files.tlsCertFile,
        KEY_FILE: files.tlsKeyFile,
      }),
    ]);
  } finally {
    await Promise.all(nodes.map((node) => node.stop()));
    certificates.remove();
  }
});

// Not concurrent, because `startDivided` watches every node in this process.
test('the Python client leaves a node that is cut off', async ({ skip }) => {
  skip(!hasPython, NO_PYTHON);
  const { nodes, stop } = await startDivided();
  await runPythonTests('test_failover.CutOff', nodes).finally(stop);
});

// KilledNode must run last because it kills a node.
test.for(['test_failover.HungNode', 'test_failover.KilledNode'])(
  'the Python client fails over to another node: %s',
  async (name, { skip }) => {
    skip(!hasPython, NO_PYTHON);
    await runPythonTests(name, cluster.nodes);
  },
);
