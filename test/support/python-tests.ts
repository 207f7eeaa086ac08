import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect } from 'vitest';
import { PYTHON } from '../../scripts/lib/python.mjs';

interface TestedNode {
  readonly url: string;
  /** Set if the test may stop the node's process. */
  readonly pid?: number;
}

/** Runs one test class of the Python client. A failure includes its output. */
export async function runPythonTests(
  name: string,
  nodes: readonly TestedNode[],
  env: NodeJS.ProcessEnv = {},
  file = 'test/cluster/python-client.py',
): Promise<void> {
  const NODES = JSON.stringify(nodes.map(({ url, pid }) => ({ url, pid })));
  const options = { env: { PATH: process.env['PATH'], PYTHONDONTWRITEBYTECODE: '1', ...env, NODES } };
  const { stderr } = await promisify(execFile)(PYTHON, ['-X', 'dev', file, name], options);
  expect(stderr).toMatch(/\nOK\n$/);
}
