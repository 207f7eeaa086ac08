import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import type { NodeConfig } from '../../../src/config/node-config.js';
import { defaultConfig } from '../../../src/config/resolve.js';
import { createHttpGet } from '../../../src/host/omega-io/list-sources.js';
import { ForwardProxy } from '../../../src/network/transport/forward-proxy.js';
import type { Environment } from '../../../src/network/transport/proxy-variables.js';
import { WsLinks } from '../../../src/network/transport/tree-links.js';
import { WsDialer } from '../../../src/network/transport/tree-sockets.js';
import { systemClock } from '../../../src/runtime/system-clock.js';
import { Certificates } from '../../support/certificates.js';
import { ReadableMetrics, RecordingLog } from '../../support/ports.js';
import { mockDns, mockProxy, serve } from '../support/mock-proxy.js';
import { startTestNode } from '../support/test-node.js';
import { holds, put } from '../support/tree-nodes.js';

beforeAll(mockDns);

async function start(config: Partial<NodeConfig> = {}, env: Environment = {}) {
  const log = new RecordingLog();
  const node = await startTestNode({ drainTimeoutMs: 100, ...config }, log, { env });
  onTestFinished(() => node.stop());
  return { node, log };
}

function laptop(host: string, port: number, env: Environment, config: Partial<NodeConfig> = {}) {
  return start({ inbound: 'false', peers: [{ host, port }], ...config }, env);
}

/** Waits until the log and the readiness report both contain the text. */
async function expectReport({ node, log }: Awaited<ReturnType<typeof start>>, text: string): Promise<void> {
  const report = async () => (await fetch(`${node.url}/readyz?verbose`)).text();
  await expect.poll(report, { timeout: 10_000 }).toContain(text);
  expect(log.lines.filter(({ level, message }) => level === 'warn' && message.includes(text))).toHaveLength(1);
  expect(JSON.stringify(log.lines) + (await report())).not.toContain('s3cret');
}

describe('a node behind a forward proxy', () => {
  it('finds out that it must attach, and attaches by a name that only the proxy knows', async () => {
    const { node: parent } = await start();
    const { env } = await mockProxy(200);
    const { node } = await laptop('hidden.test', parent.port, env, {
      inbound: 'auto',
      address: defaultConfig().address,
    });
    await expect
      .poll(async () => (await fetch(`${node.url}/readyz?verbose`)).text(), { timeout: 20_000 })
      .toContain('attached to');
    expect(await put(node, 'k', 'v')).toBe(201);
    await holds(parent, 'k', 'v');
  });

  it('attaches directly if it can, without asking the proxy', async () => {
    const { node: parent } = await start();
    const { env, asked } = await mockProxy(403);
    await (await laptop('direct.test', parent.port, env)).node.joined;
    await (await laptop('direct.test', parent.port, { HTTP_PROXY: '::' })).node.joined;
    expect(asked).toEqual([]);
  });

  it('does not need the proxy just because local DNS is slow', async () => {
    const { node: parent, log } = await start();
    const { env } = await mockProxy(200);
    const proxy = new ForwardProxy({ clock: systemClock, log }, env, () => true);
    const dialer = new WsDialer(new WsLinks({ log, metrics: new ReadableMetrics() }), undefined, undefined, proxy);
    const seed = { host: 'slow.test', port: parent.port };
    expect(await dialer.needsProxy(seed, 10_000, new AbortController().signal)).toBe(false);
  });

  it.each([
    [407, 'the proxy in HTTPS_PROXY wants a valid login (407)'],
    [403, 'the proxy in HTTPS_PROXY forbids the connection (403)'],
  ])('explains status %i', async (status, text) => {
    await expectReport(await laptop('hidden.test', 80, (await mockProxy(status)).env), text);
  });

  it('explains a malformed variable', async () => {
    await expectReport(await laptop('hidden.test', 80, { http_proxy: 'me:s3cret@' }), 'http_proxy is malformed');
  });
});

describe('TLS through a forward proxy', async () => {
  const certificates = await Certificates.create('ca');
  const files = await certificates.issue('ca', 'node', { names: ['hidden.test', '127.0.0.1'] });
  afterAll(() => certificates.remove());

  it('attaches to an https:// URL without a certificate of its own', async () => {
    const { node: parent } = await start({ ...files, tlsCaFile: undefined });
    const { env } = await mockProxy(200);
    const peers = [{ host: 'hidden.test', port: parent.port, url: `https://hidden.test:${parent.port}` }];
    const { node } = await start({ inbound: 'false', peers, tlsCaFile: files.tlsCaFile }, env);
    await node.joined;
    expect(await put(node, 'k', 'v')).toBe(201);
  });

  it("checks the certificate against the parent's name, not the proxy's", async () => {
    const { node: parent } = await start(files);
    const { env } = await mockProxy(200);
    await (await laptop('hidden.test', parent.port, env, files)).node.joined;
    const { log } = await laptop('other.test', parent.port, env, files);
    await expect.poll(() => JSON.stringify(log.lines), { timeout: 10_000 }).toContain('does not match');
  });
});

describe('a tunnel', () => {
  /** Talks only to the mock proxy, which records the request and connects to nothing. */
  async function ask(host: string, isSeed: boolean, status: 403 | 'silent' = 403, timeoutMs = 10_000, ip?: string) {
    const { env, asked } = await mockProxy(status);
    const proxy = new ForwardProxy({ clock: systemClock, log: new RecordingLog() }, env, () => isSeed);
    const to = { host, port: 80, ...(ip && { ip }) };
    const setting = proxy.settingFor(to, false);
    return { asked, result: setting && (await proxy.tunnel(setting, to, timeoutMs, new AbortController().signal)) };
  }

  it.each(['169.254.169.254', '::ffff:a9fe:a9fe', 'fe80::1', 'fd00:ec2::254', 'metadata.test', 'direct.test'])(
    'is never requested for %s',
    async (host) => expect(await ask(host, true)).toEqual({ asked: [], result: undefined }),
  );

  it('is requested by name only for a seed', async () => {
    expect((await ask('member.test', true)).asked).toEqual(['member.test:80']);
    expect((await ask('member.test', false)).asked).toEqual(['192.0.2.1:80']);
    expect(await ask('hidden.test', false)).toEqual({
      asked: [],
      result: { fault: expect.stringContaining('--peers') },
    });
  });

  it("is requested for the chosen one of a seed's addresses", async () => {
    expect((await ask('member.test', true, 403, 10_000, '192.0.2.2')).asked).toEqual(['192.0.2.2:80']);
  });

  it('times out if the proxy is silent', async () => {
    expect((await ask('hidden.test', true, 'silent', 50)).result).toEqual({
      fault: expect.stringContaining('did not respond in time'),
    });
  });
});

describe('a root list behind a forward proxy', () => {
  async function get(url: string, status: number | 'hangs up') {
    const { env, asked } = await mockProxy(status);
    const log = new RecordingLog();
    const answer = await createHttpGet(new ForwardProxy({ clock: systemClock, log }, env, () => false)).get(url, 100);
    return { answer, asked, logged: log.lines.map(({ message }) => message).join() };
  }

  it('is fetched through the proxy, but not from its cache', async () => {
    expect(await get('http://hidden.test/omega', 200)).toEqual({
      answer: { kind: 'ok', text: 'list' },
      asked: ['GET http://hidden.test/omega no-cache'],
      logged: '',
    });
  });

  it.each(['http', 'https'])('asks a proxy that hangs up only once for %s', async (scheme) => {
    const { answer, asked, logged } = await get(`${scheme}://hidden.test/omega`, 'hangs up');
    expect([answer.kind, asked.length]).toEqual(['failed', 1]);
    expect(logged).toContain('the proxy in HTTPS_PROXY closed the connection without a response');
  });

  it.each(['http', 'https'])('names a proxy that refuses for %s', async (scheme) => {
    for (const status of [403, 502]) {
      const { asked, logged } = await get(`${scheme}://hidden.test/omega`, status);
      expect(logged).toMatch(new RegExp(`the proxy in HTTPS_PROXY .*${status}`));
      expect(asked).toHaveLength(1);
    }
  });

  it.each(['http', 'https'])('explains a missing login for %s', async (scheme) => {
    expect((await get(`${scheme}://hidden.test/omega`, 407)).logged).toContain('wants a valid login');
  });
});

it.each([200, 400, 404, 426])('names a proxy as the likely cause if an upgrade is answered with %i', async (status) => {
  const { port } = await serve((_, res) => res.writeHead(status).end());
  await expectReport(await laptop('127.0.0.1', port, {}), 'the likely cause is a proxy that strips the Upgrade header');
});
