import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { eventually, freePorts, type NodeProcess } from '../../scripts/lib/node-process.js';
import { endLine, headerLine, valueLine } from '../../src/cli/values/export-format.js';
import { createHttpRequest } from '../../src/network/requests/http.js';
import { earlierRelease } from '../support/earlier-release.js';
import { ProcessCluster } from '../support/process-cluster.js';
import { run, type World } from '../unit/cli/harness.js';

const answer = createHttpRequest();
const at = ({ url }: NodeProcess, line: string, world: World = {}) =>
  run({ answer, env: { REPRAM_URL: url }, ...world }, ...line.split(' '));

describe('without a majority', () => {
  const cluster = new ProcessCluster({ REPRAM_WRITE_TIMEOUT: '1s' });
  const cli = (line: string, world?: World) => at(cluster.node(0), line, world);
  beforeAll(async () => {
    await cluster.start(3);
    await eventually(async () => (await cli('put k/old v')).code === 0, 'a confirmed write');
    await Promise.all([cluster.node(1).kill(), cluster.node(2).kill()]);
  });
  afterAll(() => cluster.stop());

  test.concurrent.each([
    ['get k/old', /^v$/],
    ['exists k/old', /^yes/],
    ['ls -p k/', /^k\/old\n$/],
    ['ls -l -p k/', /k\/old\n$/],
    ['du k/', /k\/old\n$/],
    ['export k/', /"k\/old"/],
  ])('%s fails, unless it may read the own copy', async (line, output) => {
    const stderr = expect.stringContaining('--consistency one');
    expect(await cli(`${line} --timeout 2s`)).toMatchObject({ code: 5, stdout: '', stderr });
    expect(await cli(`${line} --timeout 2s --consistency quorum`)).toMatchObject({ code: 5, stdout: '' });
    const stdout = expect.stringMatching(output);
    expect(await cli(`${line} --timeout 2s --consistency one`)).toMatchObject({ code: 0, stdout });
  });

  test.concurrent.each(['get missing', 'exists missing', 'rm -p missing -y'])('%s does not say no', async (line) => {
    expect(await cli(`${line} --timeout 2s`)).toMatchObject({ code: 5, stdout: '' });
  });

  test.concurrent('wait returns no old value', async () => {
    expect(await cli('wait k/old --timeout 1s')).toMatchObject({ code: 5, stdout: '' });
    expect(await cli('wait k/old --consistency one')).toMatchObject({ code: 0, stdout: 'v' });
  });

  test.concurrent('put fails, unless it may be pending', async () => {
    const stderr = expect.stringMatching(/may still take effect.*\n{"code":"unconfirmed"}\n$/);
    expect(await cli('put new v --json --timeout 6s')).toMatchObject({ code: 5, stdout: '', stderr });
    expect(await cli('put new v --consistency one')).toMatchObject({ code: 0, stdout: 'pending\n' });
  });

  test.concurrent('import fails', async () => {
    const value = valueLine({ key: 'imported', bytes: Buffer.from('v'), expiresAtMs: Date.now() + 600_000 });
    const stdin = headerLine(0) + value + endLine(1);
    expect(await cli('import --timeout 2s', { stdin })).toMatchObject({ code: 5, stdout: '' });
  });
});

test.for([
  ['this release', []],
  ['a mix', [1]],
  ['0.10.0', [0, 1, 2]],
] as const)('ls, export and rm --prefix work on each node of %s', async ([, earlier], { skip }) => {
  const cluster = new ProcessCluster();
  onTestFinished(() => cluster.stop());
  const ports = await freePorts(3);
  const env = { REPRAM_PEERS: ports.map((port) => `127.0.0.1:${port}`).join(',') };
  const options = (index: number) => (earlier.some((old) => old === index) ? { command: earlierRelease(skip) } : {});
  await Promise.all(ports.map((port, index) => cluster.add(`node-${index}`, port, env).start(options(index))));
  await cluster.ready();
  await cluster.voting();
  for (const node of cluster.nodes) {
    for (const key of ['p/a', 'p/b']) expect((await at(node, `put ${key} v --ttl 1m`)).stdout).toBe('stored\n');
    expect((await at(node, 'ls -a -n 1 -p p/')).stdout).toBe('p/a\np/b\n');
    expect((await at(node, 'export p/')).stdout).toContain(endLine(2));
    expect(await at(node, 'rm -p p/ -y')).toMatchObject({ code: 0, stdout: 'deleted 2 values\n' });
    expect(await at(node, 'ls -p p/')).toMatchObject({ code: 0, stdout: '' });
  }
});
