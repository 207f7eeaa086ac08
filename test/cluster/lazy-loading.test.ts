import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';

const ROOT = resolve(import.meta.dirname, '../..');

/** Runs a program that imports the library, and returns the sources of all bundle files that it loaded. */
async function sourcesLoadedBy(body: string): Promise<string> {
  const program = `
    import { createRequire } from 'node:module';
    import { ApiClient, createHttpRequest, defaultConfig, startNode } from 'repram-node';
    ${body}
    console.log(JSON.stringify(Object.keys(createRequire(import.meta.url).cache)));`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], { cwd: ROOT });
  const files: string[] = JSON.parse(stdout);
  const mapped = files.filter((file) => readFileSync(file, 'utf8').includes('//# sourceMappingURL='));
  return mapped.flatMap((file) => JSON.parse(readFileSync(`${file}.map`, 'utf8')).sources).join('\n');
}

const withNode = (body: string) => `
  const place = { network: 'private', httpPort: 0, host: '127.0.0.1', address: '127.0.0.1' };
  const log = { debug() {}, info() {}, warn() {}, error() {} };
  const node = await startNode({ ...defaultConfig(), ...place }, { log });
  ${body}
  await node.stop();`;

test('importing the library saves the real timers, but does not load the node', async () => {
  const sources = await sourcesLoadedBy('');
  expect(sources).toContain('src/runtime/real-time.ts');
  expect(sources).toContain('src/client/time.ts');
  expect(sources).not.toContain('src/node/node.ts');
});

test('a node starts and reports its status without loading zod', async () => {
  const status = "if ((await fetch(node.url + '/v1/status')).status !== 200) process.exit(1);";
  const sources = await sourcesLoadedBy(withNode(status));
  expect(sources).toContain('src/node/node.ts');
  expect(sources).not.toContain('node_modules/zod/');
});

test('a client that checks a response loads zod', async () => {
  const status = 'await new ApiClient({ request: createHttpRequest() }, { url: node.url, timeoutMs: 60000 }).status();';
  expect(await sourcesLoadedBy(withNode(status))).toContain('node_modules/zod/');
});
