import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { startDivided } from '../contract/support/divided-nodes.js';
import { startTestNode } from '../contract/support/test-node.js';
import { Certificates } from '../support/certificates.js';
import { ProcessCluster } from '../support/process-cluster.js';

const run = promisify(execFile);

/** Set PYTHON to test another version. */
const PYTHON = process.env['PYTHON'] ?? 'python3';
const TOKEN = 'token-of-the-python-client';

const cluster = new ProcessCluster({ REPRAM_MIN_TTL: '2' });
let hasPython = false;

function pythonSucceeds(...args: string[]): Promise<boolean> {
  return run(PYTHON, args).then(
    () => true,
    () => false,
  );
}

beforeAll(async () => {
  hasPython = await pythonSucceeds('--version');
  if (hasPython) await cluster.start(3);
});
afterAll(() => cluster.stop());

interface TestedNode {
  readonly url: string;
  /** Set if the test may stop the node's process. */
  readonly pid?: number;
}

/** Runs one Python test class. A failure includes its output. */
async function runTests(name: string, nodes: readonly TestedNode[], env: NodeJS.ProcessEnv = {}): Promise<void> {
  const NODES = JSON.stringify(nodes.map(({ url, pid }) => ({ url, pid })));
  const options = { env: { PATH: process.env['PATH'], PYTHONDONTWRITEBYTECODE: '1', ...env, NODES } };
  const { stderr } = await run(PYTHON, ['-X', 'dev', 'test/cluster/python-client.py', name], options);
  expect(stderr).toMatch(/\nOK\n$/);
}

test.concurrent('the Python client reads, writes, waits, watches and claims', async ({ skip }) => {
  skip(!hasPython, 'Python is not installed');
  const names = ['Values', 'Updates', 'Claims', 'Renewals', 'Async', 'Forks', 'Proxies', 'RateLimits', 'Secrets'];
  await Promise.all(names.map((name) => runTests(name, cluster.nodes)));
});

test.concurrent('the Python client encrypts values', async ({ skip }) => {
  skip(!(await pythonSucceeds('-c', 'import cryptography')), "Python's cryptography package is not installed");
  await runTests('Encryption', cluster.nodes);
});

test.concurrent('the Python client sends a token and trusts a custom CA', async ({ skip }) => {
  skip(!hasPython, 'Python is not installed');
  const certificates = new Certificates('ca');
  const files = certificates.issue('ca', 'node', { names: 'IP:127.0.0.1,DNS:node.invalid' });
  const nodes = [await startTestNode({ clientToken: TOKEN }), await startTestNode(files)] as const;
  try {
    await Promise.all([
      runTests('Token', [nodes[0]], { TOKEN }),
      runTests('Https', [nodes[1]], {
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
  skip(!hasPython, 'Python is not installed');
  const { nodes, stop } = await startDivided();
  await runTests('CutOff', nodes).finally(stop);
});

// KilledNode must run last because it kills a node.
test.for(['HungNode', 'KilledNode'])('the Python client fails over to another node: %s', async (name, { skip }) => {
  skip(!hasPython, 'Python is not installed');
  await runTests(name, cluster.nodes);
});
