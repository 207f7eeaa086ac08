import { execFile } from 'node:child_process';
import { delimiter, resolve } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'vitest';
import { PYTHON } from '../../scripts/lib/python.mjs';
import { Slots } from '../../src/client/slots.js';

const PYTHONPATH = [resolve('clients/python'), resolve('test/python')].join(delimiter);

/** Many interpreters that start at once leave the nodes too little CPU time to renew short claims. */
const interpreters = new Slots(3);

/** With `-X dev`, this signal makes a hung interpreter print the stacks of all its threads. */
const KILL_IF_HUNG = { timeout: 120_000, killSignal: 'SIGABRT' } as const;

/** The timeout for tests that call `runPythonTests`. It includes the wait for a free interpreter. */
export const PYTHON_TESTS_MS = 600_000;

interface TestedNode {
  readonly url: string;
  /** Set if the test may stop the node's process. */
  readonly pid?: number;
}

const ENV = { PATH: process.env['PATH'], PYTHONPATH, PYTHONDONTWRITEBYTECODE: '1' };

const LIST_CLASSES = `
import unittest
for module in unittest.defaultTestLoader.discover("test/python"):
    for tests in module:
        for test in tests:
            print(test.id().rpartition(".")[0])
`;

/** Returns the names of all classes in test/python that have tests. */
export async function pythonTestClasses(): Promise<string[]> {
  const env = { ...ENV, NODES: JSON.stringify([{ url: 'http://127.0.0.1:0' }]) };
  const { stdout } = await promisify(execFile)(PYTHON, ['-c', LIST_CLASSES], { ...KILL_IF_HUNG, env });
  return [...new Set(stdout.trim().split(/\s+/))];
}

/** Runs one test class from test/python, such as `test_values.Values`. A failure includes its output. */
export async function runPythonTests(
  name: string,
  nodes: readonly TestedNode[],
  env: NodeJS.ProcessEnv = {},
): Promise<void> {
  const NODES = JSON.stringify(nodes.map(({ url, pid }) => ({ url, pid })));
  const options = { ...KILL_IF_HUNG, env: { ...ENV, ...env, NODES } };
  await interpreters.wait(PYTHON, undefined);
  try {
    const { stderr } = await promisify(execFile)(PYTHON, ['-X', 'dev', '-m', 'unittest', name], options);
    // A background thread may print after the result.
    expect(stderr).toMatch(/^OK$/m);
  } finally {
    interpreters.release(PYTHON);
  }
}
