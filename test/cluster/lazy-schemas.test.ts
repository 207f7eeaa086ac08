import { execFile } from 'node:child_process';
import { resolve } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';

const ROOT = resolve(import.meta.dirname, '../..');

const FORBID_ZOD = `
  export function resolve(name, context, next) {
    if (name === 'zod') throw new Error('zod was loaded by ' + context.parentURL);
    return next(name, context);
  }`;

const PROGRAM = `
  import { register } from 'node:module';
  register(${JSON.stringify(`data:text/javascript,${encodeURIComponent(FORBID_ZOD)}`)});
  const { defaultConfig, startNode } = await import('repram-node');
  const place = { network: 'private', httpPort: 0, host: '127.0.0.1', address: '127.0.0.1' };
  const log = { debug() {}, info() {}, warn() {}, error() {} };
  const node = await startNode({ ...defaultConfig(), ...place }, { log });
  const { status } = await fetch(node.url + '/v1/status');
  await node.stop();
  process.stdout.write(String(status));`;

test('a node starts and reports its status without loading zod', async () => {
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', PROGRAM], { cwd: ROOT });
  expect(stdout).toBe('200');
});
