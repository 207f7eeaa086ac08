import { spawnSync } from 'node:child_process';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { whyNoNamespaces } from '../drills/network.js';
import { Certificates } from '../support/certificates.js';
import { Machine } from './support/machines.js';

const hasNamespaces = whyNoNamespaces() === undefined && spawnSync('unshare', ['--net', 'true']).status === 0;

let machine: Machine;

/** Starts a node without an admin token, and returns its URL. */
async function start(id: string, host: string, ...flags: string[]): Promise<string> {
  machine.startNode('--network', 'private', '--no-data-dir', '--node-id', id, '--host', host, ...flags);
  const started = new RegExp(`"node":"${id}","url":"([^"]+)".*node started`);
  await expect.poll(() => machine.log).toMatch(started);
  return started.exec(machine.log)?.[1] ?? '';
}

/** Returns the id of the node that answers an admin command. */
async function adminAt(url: string, ...flags: string[]): Promise<string> {
  return (await machine.cli('nodes', 'ls', '--url', url, ...flags)).split('\t')[0] ?? '';
}

/** Returns the loopback URL that a node names when it rejects an admin request. */
async function advisedBy(url: string, curlFlags = ''): Promise<string> {
  const answer = await machine.sh(`curl -sg --noproxy '*' ${curlFlags} '${url}/v1/cluster/nodes'`);
  return /its own machine, at (\S+)\. /.exec(answer)?.[1] ?? answer;
}

describe.runIf(hasNamespaces)('a node whose --host is a LAN address', () => {
  beforeEach(async () => {
    machine = await Machine.create();
    await machine.sh(`ip link add eth0 type veth peer name eth1; ip link set eth0 up; ip link set eth1 up
      ip address add 10.0.0.1/24 dev eth0; ip address add 10.0.0.2/24 dev eth0; ip address add fd00::1/64 dev eth0 nodad`);
  });
  afterEach(() => machine.remove());

  test.each(['10.0.0.1', 'fd00::1'])('takes admin requests at localhost, but not at %s', async (host) => {
    const url = await start('a', host);
    expect(await advisedBy(url)).toBe('http://127.0.0.1:8080');
    expect(await adminAt('localhost:8080')).toBe('a');
    await machine.cli('drain', '--yes');
    await expect.poll(() => machine.sh('ss -Hltn')).toBe('');
  });

  test.each(['10.0.0.1', 'fd00::1'])('gets the commands that its own machine sends to %s', async (host) => {
    const url = await start('a', host);
    expect(await adminAt(url)).toBe('a');
    await machine.cli('drain', '--yes', '--url', url);
    await expect.poll(() => machine.sh('ss -Hltn')).toBe('');
  });

  test('uses the port that the system has picked on loopback too', async () => {
    const { port } = new URL(await start('a', '10.0.0.1', '--http-port', '0'));
    expect(await adminAt(`localhost:${port}`)).toBe('a');
  });

  test('names another loopback port if a neighbour has its own', async () => {
    await start('a', '10.0.0.1');
    const url = await start('b', '10.0.0.2');
    expect(machine.log).toMatch(/"node":"b".*localhost:8080 is not this node/);
    expect(await adminAt(await advisedBy(url))).toBe('b');
    expect(await adminAt(url)).toBe('b');
    expect(await adminAt('localhost:8080')).toBe('a');
  });

  test('speaks TLS on loopback, under a name that its certificate covers', async () => {
    const certificates = await Certificates.create('ca');
    onTestFinished(() => certificates.remove());
    const files = await certificates.issue('ca', 'a', { names: ['10.0.0.1', 'localhost'] });
    const url = await start('a', '10.0.0.1', '--tls-cert-file', files.tlsCertFile, '--tls-key-file', files.tlsKeyFile);
    const trust = ['--ca-file', certificates.path('ca.pem')];
    expect(await advisedBy(url, `--cacert ${certificates.path('ca.pem')}`)).toBe('https://localhost:8080');
    expect(await adminAt(url, ...trust)).toBe('a');
    expect(await adminAt('https://localhost:8080', ...trust)).toBe('a');
  });
});
