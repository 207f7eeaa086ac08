// Starts a throwaway cluster for the examples that kill a node. Its processes end when the example exits.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

const children = [];
process.on('exit', () => {
  for (const child of children) child.kill('SIGKILL');
});
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

export function start(file, args) {
  // Ignore the REPRAM_* variables, which may describe a real cluster.
  children.push(fork(new URL(file, import.meta.url), args, { env: {} }));
  return children.at(-1);
}

async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}

async function liveVoters(address) {
  const response = await fetch(`http://${address}/v1/status`).catch(() => undefined);
  return response?.ok ? (await response.json()).voters?.live : 0;
}

/** Returns three node processes and their addresses, once all three vote. */
export async function startCluster() {
  const ports = await freePorts(3);
  const addresses = ports.map((port) => `127.0.0.1:${port}`);
  const flags = ['--network', 'private', '--host', '127.0.0.1', '--log-level', 'error', '--peers', addresses.join()];
  const nodes = ports.map((port) =>
    start('../dist/node/cli/main.js', [...flags, '--no-data-dir', '--http-port', port]),
  );
  for (const node of nodes) node.on('exit', (code) => code && process.exit(code));
  for (const address of addresses) while ((await liveVoters(address)) !== 3) await sleep(100);
  return { nodes, addresses };
}
