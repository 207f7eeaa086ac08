import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { CLI, freePort } from '../../scripts/lib/node-process.js';
import { signalTree } from '../../src/runtime/process-tree.js';
import { startTestNode } from '../contract/support/test-node.js';
import { findServer } from './support/programs.js';

const PAGE = readFileSync('docs/use/services.md', 'utf8');
const nginxEnv = findServer('nginx');

/** Returns the guide's block that contains `text`, with `folder` in place of nginx's own. */
function blockWith(text: string, folder: string): string {
  const blocks = [...PAGE.matchAll(/^```\w+\n(.*?)^```/gms)].map(([, block = '']) => block);
  const found = blocks.find((block) => block.includes(text));
  if (found === undefined) throw new Error(`the guide has no block with ${text}`);
  return found.replaceAll('/etc/nginx', folder);
}

/** Starts a server that answers with its name, and returns its address. */
async function startServer(name: string): Promise<string> {
  const port = await freePort();
  const server = createServer((_, response) => response.end(name)).listen(port, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void server.close());
  return `127.0.0.1:${port}`;
}

/** Writes nginx's configuration, and the programs that the guide calls. */
function prepare(folder: string, port: number): void {
  const site = blockWith('listen 80;', folder).replace('listen 80;', `listen 127.0.0.1:${port};`);
  const temp = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((kind) => `${kind}_temp_path ${kind};`);
  const main = 'daemon off; user root; pid nginx.pid; error_log stderr; events {}';
  writeFileSync(join(folder, 'nginx.conf'), `${main}\nhttp { access_log off; ${temp.join(' ')}\n${site} }`);
  const bin = join(folder, 'bin');
  mkdirSync(bin);
  symlinkSync(CLI, join(bin, 'repram-node'));
  symlinkSync(process.execPath, join(bin, 'node'));
  const wrapper = `#!/bin/sh\nPATH=\${PATH#*:} exec nginx -e stderr -p ${folder} -c nginx.conf "$@"\n`;
  writeFileSync(join(bin, 'nginx'), wrapper, { mode: 0o755 });
}

test.skipIf(nginxEnv === undefined)("the guide's script makes nginx follow the registered servers", async () => {
  const folder = mkdtempSync(join(tmpdir(), 'repram-services-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const node = await startTestNode();
  onTestFinished(() => node.stop());
  const port = await freePort();
  prepare(folder, port);
  const env = { ...nginxEnv, PATH: `${folder}/bin:${nginxEnv?.['PATH']}`, REPRAM_URL: node.url };
  const start = (script: string): ChildProcess => {
    const shell = spawn('bash', ['-c', script], { env, detached: true, stdio: 'ignore' });
    onTestFinished(() => void signalTree(shell, 'SIGKILL'));
    return shell;
  };
  const register = (address: string) => start(`exec repram-node keep services/web/${address} up --ttl 3s -- sleep 600`);
  const ask = async (): Promise<string> => {
    const response = await fetch(`http://127.0.0.1:${port}`, { headers: { connection: 'close' } });
    return response.ok ? response.text() : String(response.status);
  };
  const answers = async (): Promise<string[]> => [await ask(), await ask()].sort();

  start(`${blockWith(' down;', folder)}exec nginx`);
  await expect.poll(answers).toEqual(['502', '502']);
  await node.client.put('services/web/127.0.0.1:2; nonsense', 'up');
  const first = register(await startServer('a'));
  start(blockWith('nginx -s reload', folder));
  await expect.poll(answers).toEqual(['a', 'a']);
  register(await startServer('b'));
  await expect.poll(answers).toEqual(['a', 'b']);
  first.kill('SIGTERM');
  await expect.poll(answers).toEqual(['b', 'b']);
});
