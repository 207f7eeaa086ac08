// A program that embeds a node is bundled, and then runs away from this package and from node_modules.
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { expect, onTestFinished, test } from 'vitest';

const NAMES = '{ ApiClient, createHttpRequest, createHttpStreams, defaultConfig, startNode, VERSION }';
const HEADS = {
  import: `import ${NAMES} from 'repram-node'; import { BadUsage, Busy, ClientError, connect } from 'repram-node/client';`,
  require: `const ${NAMES} = require('repram-node'); const { BadUsage, Busy, ClientError, connect } = require('repram-node/client');`,
} as const;

/** Uses the parts that read files or load packages on demand, and prints what they return. */
const PROGRAM = `
(async () => {
  const config = { ...defaultConfig(), network: 'private', host: '127.0.0.1', address: '127.0.0.1', httpPort: 0 };
  const first = await startNode({ ...config, nodeId: 'first', dataDir: 'data', logFormat: 'pretty' });
  await first.caughtUp;
  const second = await startNode({ ...config, nodeId: 'second', peers: [{ host: '127.0.0.1', port: first.port }] });
  await second.caughtUp;
  await connect(first.url).put('note', 'it works');
  const ports = { request: createHttpRequest(), openStream: createHttpStreams() };
  const text = async (path, init) => (await fetch(first.url + path, init)).text();
  const seen = {
    version: VERSION,
    classes: await first.client.get('').catch((error) => [BadUsage, ClientError, Busy].map((each) => error instanceof each)),
    value: await connect(second.url).get('note', { quorum: true }),
    status: await new ApiClient(ports, { url: first.url, timeoutMs: 60000 }).status(),
    page: await text('/', { headers: { accept: 'text/html' } }),
    openapi: await text('/v1/openapi.json'),
    metrics: await text('/v1/metrics'),
    mcp: await text('/mcp', {
      method: 'POST',
      headers: { 'content-type': 'application/json', accept: 'application/json, text/event-stream' },
      body: '{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"repram_retrieve","arguments":{"key":"note"}}}',
    }),
  };
  await second.stop();
  await first.stop();
  console.log(JSON.stringify(seen));
})();`;

test.each([
  ['import', 'esm', false],
  ['import', 'cjs', true],
  ['require', 'esm', true],
] as const)('a program that uses %s works after esbuild has bundled it as %s', async (load, format, minify) => {
  const folder = mkdtempSync(join(tmpdir(), 'repram-bundle-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const project = join(folder, 'project');
  mkdirSync(join(project, 'node_modules'), { recursive: true });
  symlinkSync(resolve('.'), join(project, 'node_modules', 'repram-node'));
  const main = join(project, 'main.js');
  writeFileSync(main, HEADS[load] + PROGRAM);
  const outfile = join(folder, format === 'esm' ? 'bundle.mjs' : 'bundle.cjs');
  const { warnings } = await build({ entryPoints: [main], bundle: true, platform: 'node', format, minify, outfile });
  expect(warnings).toEqual([]);
  // Other bundlers, such as Turbopack, fail on a path to a file that isn't there.
  expect(readFileSync(outfile, 'utf8').includes('__dirname')).toBe(false);

  // NODE_PATH could make packages visible that the bundle lacks.
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [outfile], { cwd: folder, env: {} });
  expect(JSON.parse(stdout)).toEqual({
    version: JSON.parse(readFileSync('package.json', 'utf8')).version,
    classes: [true, true, false],
    value: 'it works',
    status: expect.objectContaining({ node_id: 'first' }),
    page: readFileSync(join('dist', 'page', 'index.html'), 'utf8'),
    openapi: expect.stringContaining('"/v1/keys"'),
    metrics: expect.stringContaining('repram_'),
    mcp: expect.stringContaining('it works'),
  });
  expect(stderr).toMatch(/^\[[\d:.]+\] INFO/m);
  expect(stderr).not.toMatch(/Error/);
});
