import { execFile } from 'node:child_process';
import { delimiter, resolve } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'vitest';
import { PYTHON } from '../../scripts/lib/python.mjs';
import { Slots } from '../../src/client/slots.js';

const PYTHONPATH = [resolve('clients/python'), resolve('test/python')].join(delimiter);

/** Many interpreters that start at once leave the nodes too little CPU time to renew short claims. */
const interpreters = new Slots(3);

interface TestedNode {
  readonly url: string;
  /** Set if the test may stop the node's process. */
  readonly pid?: number;
}

/** Runs one test class from test/python, such as `test_values.Values`. A failure includes its output. */
export async function runPythonTests(
  name: string,
  nodes: readonly TestedNode[],
  env: NodeJS.ProcessEnv = {},
): Promise<void> {
  const NODES = JSON.stringify(nodes.map(({ url, pid }) => ({ url, pid })));
  const options = { env: { PATH: process.env['PATH'], PYTHONPATH, PYTHONDONTWRITEBYTECODE: '1', ...env, NODES } };
  await interpreters.wait(PYTHON, undefined);
  try {
    const { stderr } = await promisify(execFile)(PYTHON, ['-X', 'dev', '-m', 'unittest', name], options);
    expect(stderr).toMatch(/\nOK\n$/);
  } finally {
    interpreters.release(PYTHON);
  }
}
