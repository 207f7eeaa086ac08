import { spawnSync } from 'node:child_process';
import { resolve } from 'node:path';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { whyNoNamespaces } from '../drills/network.js';
import { Certificates } from '../support/certificates.js';
import { DAY_S, independentLine, independentPublicKey } from '../support/root-lists.js';
import { Machine } from './support/machines.js';
import { A_SECRET } from './support/nodes.js';

const hasNamespaces = whyNoNamespaces() === undefined && spawnSync('unshare', ['--net', 'true']).status === 0;
/** Each poll starts a process. */
const SLOWLY = { interval: 500 };

let hub: Machine;
let a: Machine;
let b: Machine;
let c: Machine;

async function statusOf(machine: Machine): Promise<unknown> {
  const script = "fetch('http://localhost:8080/v1/status').then((answer) => answer.text()).then(console.log)";
  return JSON.parse(await machine.run(process.execPath, '-e', script));
}

async function untilVoters(live: number, ...machines: Machine[]): Promise<void> {
  for (const machine of machines)
    await expect.poll(() => statusOf(machine), SLOWLY).toMatchObject({ voters: { live } });
}

async function expectCluster(): Promise<void> {
  await untilVoters(3, a, b, c);
  await a.cli('put', 'key', 'value');
  for (const reader of [b, c]) await expect.poll(() => reader.cli('get', 'key'), SLOWLY).toBe('value');
}

/** Adds a second interface, which has the default route and leads nowhere. */
function addUplink(machine: Machine): Promise<string> {
  return machine.sh(`ip link add up0 type veth peer name up1; ip address add 192.168.0.2/24 dev up0
    ip link set up0 up; ip link set up1 up; ip route add default via 192.168.0.1; ip rule add dport 53 unreachable`);
}

describe.runIf(hasNamespaces)('without --address', () => {
  beforeEach(async () => {
    [hub, a, b, c] = await Promise.all([Machine.create(), Machine.create(), Machine.create(), Machine.create()]);
    await hub.sh('ip link add hub type bridge; ip link set hub up');
    for (const [at, machine] of [a, b, c].entries()) {
      const n = at + 1;
      await hub.sh(
        `ip link add to${n} type veth peer name eth0 netns ${machine.pid}; ip link set to${n} master hub up`,
      );
      await machine.sh(`ip address add 10.0.0.${n}/24 dev eth0; ip link set eth0 up`);
    }
  });
  afterEach(() => Promise.all([hub, a, b, c].map((machine) => machine.remove())));

  test('three machines form a cluster with only --peers', async () => {
    await Promise.all([a, b, c].map(addUplink));
    a.startNode('--peers', '10.0.0.2:8080,10.0.0.3:8080');
    b.startNode('--peers', '10.0.0.1:8080,10.0.0.2:8080,10.0.0.3:8080');
    c.startNode('--peers', '10.0.0.99:8080,10.0.0.1:8080');
    await expectCluster();
    expect(a.log).toMatch(/"address":"10\.0\.0\.1.*routes to the seed 10\.0\.0\.2:8080/);
  });

  test('a first node without --peers keeps its locks after another machine has joined', async () => {
    const claim = (key: string): Promise<string> => {
      const request = "{ method: 'PUT', body: 'x', headers: { 'if-none-match': '*' } }";
      const url = `http://localhost:8080/v1/data/${key}?ttl=3600&hold=true`;
      return a.run(process.execPath, '-e', `fetch('${url}', ${request}).then(({ status }) => console.log(status))`);
    };
    a.startNode();
    await expect.poll(() => claim('held'), SLOWLY).toBe('201');
    expect(a.log).toContain('using the default data directory');
    b.startNode('--peers', '10.0.0.1');
    await untilVoters(2, a, b);
    await expect.poll(() => b.cli('status'), SLOWLY).not.toContain('no data directory');

    await Promise.all([a.killNodes(), b.killNodes()]);
    a.startNode();
    b.startNode('--peers', '10.0.0.1');
    await expect.poll(() => claim('free'), SLOWLY).toBe('201');
    expect(await claim('held')).toBe('503');
  });

  test('REPRAM_PEERS may list IPv6 addresses', async () => {
    for (const [at, machine] of [a, b, c].entries()) {
      await machine.sh(`ip address add fd00::${at + 1}/64 dev eth0 nodad`);
      machine.env['REPRAM_PEERS'] = '[fd00::1]:8080,[fd00::2]:8080';
      machine.startNode();
    }
    await expectCluster();
    expect(c.log).toMatch(/"address":"fd00::3/);
  });

  test('a first node is joined through a seed domain and a join token', async () => {
    for (const machine of [a, b, c]) machine.env['REPRAM_CLUSTER_SECRET'] = A_SECRET.trim();
    await Promise.all([b, c].map(addUplink));
    a.startNode();
    await untilVoters(1, a);
    b.setHosts('10.0.0.1 nodes.test');
    b.startNode('--seed-domain', 'nodes.test');
    c.env['REPRAM_JOIN_TOKEN'] = await a.cli('join-token');
    c.startNode();
    await expectCluster();
    await expect(a.cli('join-token', '--url', '10.0.0.1:8080')).resolves.toMatch(/^repram-join-1\./);
    await expect(b.cli('join-token', '--url', '10.0.0.1:8080')).rejects.toThrow('admin token');
  });

  test('only the node on the root list becomes a root', async () => {
    await Promise.all([a, b, c].map(addUplink));
    const key = new Uint8Array(32).fill(1);
    const list = independentLine(Math.floor(Date.now() / 1000) + DAY_S, ['10.0.0.1:8080'], key);
    for (const machine of [a, b, c])
      machine.startNode('--omega-list', list, '--omega-pubkey', independentPublicKey(key));
    await expectCluster();
    expect([a, b, c].map(({ log }) => log.includes('is now a root'))).toEqual([true, false, false]);
  });

  test("a seed's name may resolve later", async () => {
    a.startNode();
    b.startNode('--peers', 'late.test:8080');
    await expect.poll(() => b.log).toContain('is a guess');
    b.setHosts('10.0.0.1 late.test');
    await untilVoters(2, a, b);
  });

  test('a node behind a firewall attaches and becomes ready, and is a member again on another network', async () => {
    await b.sh(`nft 'add table inet wall; add chain inet wall in { type filter hook input priority 0; }
      add rule inet wall in iifname eth0 tcp dport 8080 drop'`);
    a.startNode();
    await untilVoters(1, a);
    await a.cli('put', 'key', 'value');
    b.startNode('--peers', '10.0.0.1:8080');
    await expect.poll(() => statusOf(b), SLOWLY).toMatchObject({ role: 'transient' });
    const script = "fetch('http://localhost:8080/readyz').then(({ status }) => console.log(status))";
    await expect.poll(() => b.run(process.execPath, '-e', script), SLOWLY).toBe('200');
    expect(await b.cli('get', 'key')).toBe('value');
    await b.sh('nft delete table inet wall; ip address add 10.0.0.22/24 dev eth0');
    await untilVoters(2, a, b);
    expect(await statusOf(b)).toMatchObject({ role: 'substrate' });
  });

  test('a first node leaves a NAT address that only its own machine can dial', async () => {
    await Promise.all([a, b, c].map(addUplink));
    a.startNode();
    await untilVoters(1, a);
    for (const machine of [b, c]) machine.startNode('--peers', '10.0.0.1');
    await expectCluster();
    expect(a.log).toMatch(/"address":"10\.0\.0\.1","previous":"192\.168\.0\.2"/);
  });

  test('a member follows its machine to a new address', async () => {
    for (const machine of [a, b, c]) machine.startNode('--peers', '10.0.0.1,10.0.0.2');
    await expectCluster();
    await c.sh('ip address flush dev eth0; ip address add 10.0.0.9/24 dev eth0');
    await expect.poll(() => a.cli('peers'), SLOWLY).toContain('10.0.0.9');
    await untilVoters(3, a, b, c);
    expect(await c.cli('get', 'key')).toBe('value');
    expect(a.log).not.toMatch(/member (left|evicted)/);
  });

  test("nodes on loopback start no cluster, although Debian's name for the machine hides that", async () => {
    a.setHosts('127.0.1.1 one\n10.0.0.2 two');
    a.startNode('--host', 'one', '--peers', 'one,two');
    await expect.poll(() => a.log, SLOWLY).toMatch(/not starting a cluster.*127\.0\.1\.1.*two:8080.*--host/);
    expect(a.log).not.toContain('"starting a cluster"');
  });

  test("a cluster on one machine doesn't need that machine's network", async () => {
    a.startNode();
    await untilVoters(1, a);
    a.startNode('--http-port', '8081', '--peers', 'localhost:8080');
    await untilVoters(2, a);
    await a.sh('ip link delete eth0');
    await a.cli('claim', 'lock', '--url', 'localhost:8081', '--', 'true');
    a.startNode('--http-port', '8082', '--peers', 'localhost:8080');
    await untilVoters(3, a);
  });

  test('a first node keeps localhost if its certificate covers nothing else', async () => {
    const certificates = await Certificates.create('ca');
    onTestFinished(() => certificates.remove());
    const { tlsCertFile, tlsKeyFile } = await certificates.issue('ca', 'a', { names: ['localhost'] });
    a.startNode('--tls-cert-file', tlsCertFile, '--tls-key-file', tlsKeyFile);
    await expect.poll(() => a.log).toMatch(/"address":"localhost.*does not cover 10\.0\.0\.1/);
  });

  test('an embedded node becomes a member, and keeps its local URL', async () => {
    a.startNode();
    await untilVoters(1, a);
    const script = `const { startNode } = await import(process.argv[1]);
      const node = await startNode({ peers: ['10.0.0.1:8080'] });
      await node.ready;
      console.log(node.url, (await (await fetch(node.url + '/v1/status')).json()).role);
      await node.stop();`;
    const output = await b.run(process.execPath, '--input-type=module', '-e', script, resolve('dist/node/index.js'));
    expect(output).toBe('http://localhost:8080 substrate');
  });
});
