import { Deviations, deviation, expect, expectEqual, expectOneOf, group, passed, show, skipped } from '../check.js';
import { exchange, type TimedAnswer } from '../http.js';
import { SOPHOLETH } from '../wire/dialect.js';
import { isObject } from '../wire/message.js';
import { dataPath, type Subject } from './subject.js';

const PEER_METRICS = ['peers_active', 'peer_evictions_total', 'peer_joins_total', 'ping_failures_total'] as const;

export const identityGroup = group<Subject>('Identity and state', {
  "identity.health: /v1/health returns the node's id, network and enclave (Client API: /v1/health)": async (
    subject,
  ) => {
    const fields = await subject.json('/v1/health');
    expectEqual(fields['status'], 'healthy', 'status');
    expect(typeof fields['node_id'] === 'string' && fields['node_id'] !== '', `node_id: ${show(fields['node_id'])}`);
    expectOneOf(fields['network'], ['public', 'private'], 'network');
    expect(typeof fields['enclave'] === 'string' && fields['enclave'] !== '', `enclave: ${show(fields['enclave'])}`);
    return passed(`${subject.nodeId}, ${subject.network}, enclave ${subject.enclave}`);
  },
  'identity.status: /v1/status also returns uptime and memory (Client API: /v1/status)': async (subject) => {
    const fields = await subject.json('/v1/status');
    expectEqual(fields['status'], 'healthy', 'status');
    expectEqual(fields['node_id'], subject.nodeId, 'node_id');
    expectEqual(fields['enclave'], subject.enclave, 'enclave');
    expectEqual(fields['network'], subject.network, 'network');
    expect(fields['uptime'] !== undefined, 'uptime is missing');
    expect(isObject(fields['memory']), `memory: ${show(fields['memory'])}`);
    return passed(`uptime ${show(fields['uptime'])}`);
  },
  'identity.topology: /v1/topology lists peers with id, address, http_port and enclave, and omits the node itself (Client API: /v1/topology)':
    async (subject) => {
      const recorder = await subject.peer('home');
      const fields = await subject.json('/v1/topology');
      expectEqual(fields['node_id'], subject.nodeId, 'node_id');
      expectEqual(fields['enclave'], subject.enclave, 'enclave');
      const peers = await subject.topology();
      const listed = peers.filter((peer) => peer.id === recorder.id);
      expectEqual(listed.length, 1, 'entries for the recorder');
      expectEqual(listed[0]?.address, recorder.info.address, 'address of the recorder');
      expectEqual(listed[0]?.http_port, recorder.info.http_port, 'http_port of the recorder');
      expectEqual(listed[0]?.enclave, recorder.info.enclave, 'enclave of the recorder');
      expect(!peers.some((peer) => peer.id === subject.nodeId), 'the node lists itself');
      return passed(`${peers.length} peers`);
    },
  "identity.metrics: /v1/metrics returns Prometheus text with the upstream nodes' metric names (Client API: /v1/metrics)":
    async (subject) => {
      const answer = await subject.get('/v1/metrics');
      expectOneOf(answer.status, [200, 404], 'status');
      if (answer.status === 404) return deviation(subject.strict, 'no metrics (404), like the TypeScript node');
      const found = new Deviations();
      for (const name of PEER_METRICS.map((metric) => `${subject.ownDialect.metricPrefix}_${metric}`))
        found.unless(new RegExp(`^${name}[ {]`, 'm').test(answer.text), `${name} missing`);
      const type = String(answer.headers['content-type']);
      expect(type.startsWith('text/plain'), `Content-Type ${show(type)}`);
      return found.verdict(subject.strict);
    },
});

function missingHeaders(subject: Subject, { headers }: TimedAnswer): string[] {
  const missing: string[] = [];
  const want = (kept: boolean, name: string): void => {
    if (!kept) missing.push(`${name}: ${show(headers[name.toLowerCase()])}`);
  };
  want(headers['x-content-type-options'] === 'nosniff', 'X-Content-Type-Options');
  want(headers['x-frame-options'] === 'DENY', 'X-Frame-Options');
  want(Boolean(headers['referrer-policy']), 'Referrer-Policy');
  want(String(headers['content-security-policy'] ?? '').startsWith("default-src 'self'"), 'Content-Security-Policy');
  // Without that header, a node passes for Sopholeth. So strict mode must insist on it.
  if (subject.strict || subject.ownDialect !== SOPHOLETH) want(Boolean(headers['x-repram-node']), 'X-REPRAM-Node');
  return missing;
}

export const headersGroup = group<Subject>('Headers, CORS and methods', {
  'headers.security: Data and control responses have the security headers and X-REPRAM-Node, even for a missing key (Client API: headers on every answer)':
    async (subject) => {
      const key = subject.key('headers');
      const answers: [string, TimedAnswer][] = [
        ['PUT', await subject.put(key, 'x')],
        ['GET', await subject.read(key)],
        ['HEAD', await subject.request({ method: 'HEAD', path: dataPath(key) })],
        ['GET of a missing key', await subject.read(subject.key('none'))],
        ['/v1/health', await subject.get('/v1/health')],
        ['/v1/keys', await subject.get('/v1/keys?limit=1')],
      ];
      for (const [name, answer] of answers) {
        const missing = missingHeaders(subject, answer);
        expect(missing.length === 0, `${name}: ${missing.join(', ')}`);
      }
      return passed(`X-REPRAM-Node ${subject.implementation || 'is absent, as on Sopholeth'}`);
    },
  'headers.everywhere: Responses to unknown paths, wrong methods, preflights and rejected gossip have the security headers too (Client API: headers on every answer)':
    async (subject) => {
      const post = { method: 'POST', path: '/v1/gossip/message', body: '{not json' };
      const answers: [string, TimedAnswer][] = [
        ['unknown path', await subject.get('/nope')],
        ['wrong method', await subject.request({ method: 'DELETE', path: dataPath('x') })],
        ['OPTIONS', await subject.request({ method: 'OPTIONS', path: dataPath('x') })],
        ['rejected gossip', await subject.request(post)],
      ];
      const found = new Deviations();
      for (const [name, answer] of answers) {
        const missing = missingHeaders(subject, answer);
        found.unless(missing.length === 0, `${name}: ${missing.join(', ')}`);
      }
      return found.verdict(subject.strict);
    },
  "cors.preflight: OPTIONS returns 200 with the request's origin, the allowed methods and headers, and a max-age of 3600 (Client API: OPTIONS)":
    async (subject) => {
      const origin = `http://origin-${subject.run}.example`;
      const headers = {
        Origin: origin,
        'Access-Control-Request-Method': 'PUT',
        'Access-Control-Request-Headers': 'x-ttl',
      };
      const answer = await subject.request({ method: 'OPTIONS', path: dataPath('x'), headers });
      expectEqual(answer.status, 200, 'status');
      expectEqual(answer.headers['access-control-allow-origin'], origin, 'Access-Control-Allow-Origin');
      const methods = String(answer.headers['access-control-allow-methods'] ?? '');
      expect(/\bGET\b/.test(methods) && /\bPUT\b/.test(methods), `Access-Control-Allow-Methods: ${show(methods)}`);
      expect(Boolean(answer.headers['access-control-allow-headers']), 'Access-Control-Allow-Headers is missing');
      expectEqual(answer.headers['access-control-max-age'], '3600', 'Access-Control-Max-Age');
    },
  'cors.simple [info]: A cross-origin GET is allowed (Client API: OPTIONS)': async (subject) => {
    const origin = `http://origin-${subject.run}.example`;
    const answer = await subject.request({ path: '/v1/health', headers: { Origin: origin } });
    expectEqual(answer.headers['access-control-allow-origin'], origin, 'Access-Control-Allow-Origin');
  },
  'methods.wrong: A wrong method returns 405 with an Allow header (Client API: wrong method)': async (subject) => {
    const found = new Deviations();
    for (const [method, path] of [
      ['POST', dataPath('x')],
      ['POST', '/v1/health'],
      ['PUT', '/v1/keys'],
      ['GET', '/v1/gossip/message'],
    ] as const) {
      const answer = await subject.request({ method, path });
      expectOneOf(answer.status, [405, 404], `${method} ${path}`);
      found.unless(answer.status === 405, `${method} ${path} returns 404, like the TypeScript node`);
      found.unless(answer.status !== 405 || Boolean(answer.headers.allow), `${method} ${path}: 405 without Allow`);
    }
    return found.verdict(subject.strict);
  },
  'methods.unknown-path: An unknown path returns 404 (Client API)': async (subject) => {
    for (const path of ['/nope', '/v1', '/v2/data/x']) expectEqual((await subject.get(path)).status, 404, path);
  },
});

const IN_FLIGHT = 32;

interface Limited {
  readonly sent: number;
  readonly text: string;
}

/** Floods /v1/health until a response is 429. Returns undefined if that doesn't happen within `most` requests. */
async function burstUntil429(url: URL, most: number): Promise<Limited | undefined> {
  let sent = 0;
  while (sent < most) {
    const wave = Array.from({ length: IN_FLIGHT }, () => exchange(url, { path: '/v1/health' }));
    const answers = await Promise.all(wave);
    const limited = answers.findIndex((answer) => answer.status === 429);
    if (limited >= 0) return { sent: sent + limited, text: answers[limited]?.text ?? '' };
    sent += IN_FLIGHT;
  }
  return undefined;
}

const MOST_REQUESTS = 1000;

export const limitsGroup = group<Subject>('Limits', {
  'limits.rate: Too many requests from one address get 429 `Rate limit exceeded`, and later requests succeed again (Client API: rate limit)':
    async (subject) => {
      const limited = await burstUntil429(subject.url, MOST_REQUESTS);
      if (limited === undefined)
        return skipped(`no 429 after ${MOST_REQUESTS} requests; the rate limit is off or too high to test`);
      expectEqual(limited.text.trim(), 'Rate limit exceeded', 'body of the 429');
      expect(await subject.isAlive(), 'the node did not serve requests again within 20 s');
      return passed(`after ${limited.sent} requests`, { requests: limited.sent });
    },
});
