// A sample for `npm test`. The file of the same name in test/cluster runs the Python client's other tests.
import { onTestFinished, test, vi } from 'vitest';
import { isPythonUsable, NO_PYTHON } from '../../../scripts/lib/python.mjs';
import { ERROR_CODES } from '../../../src/client/index.js';
import { ProcessCluster } from '../../support/process-cluster.js';
import { PYTHON_TESTS_MS, runPythonTests } from '../../support/python-tests.js';

vi.setConfig({ testTimeout: PYTHON_TESTS_MS });

test('the Python client reads, writes, waits, watches, claims and has the same error codes', async ({ skip }) => {
  skip(!isPythonUsable(), NO_PYTHON);
  const cluster = new ProcessCluster({ REPRAM_MIN_TTL: '2' });
  onTestFinished(() => cluster.stop());
  await cluster.start(3);
  await Promise.all(['test_values.Values', 'test_claims.Claims'].map((name) => runPythonTests(name, cluster.nodes)));
  await runPythonTests('test_errors.Codes', cluster.nodes, { ERROR_CODES: JSON.stringify(ERROR_CODES) });
});
