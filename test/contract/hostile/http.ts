import { each, type HostileInput, requestBytes, requestText } from './input.js';

const HEALTH = '/v1/health';
const LONG = 'a'.repeat(20_000);

const line = (text: string, expect: HostileInput['expect'] = 400): HostileInput => ({
  name: `request line ${JSON.stringify(text).slice(0, 60)}`,
  bytes: `${text}\r\nHost: node\r\n\r\n`,
  expect,
});

const header = (name: string, text: string, expect: HostileInput['expect']): HostileInput => ({
  name,
  bytes: requestText('GET', HEALTH, text.split('|')),
  expect,
});

/** Input that is barely HTTP: broken request lines, broken headers and other protocols. */
export const RAW_INPUTS: readonly HostileInput[] = [
  line('GET'),
  line('GET '),
  line(`GET ${HEALTH}`),
  line(`GET ${HEALTH} `),
  line(` GET ${HEALTH} HTTP/1.1`),
  line(`GET  ${HEALTH}  HTTP/1.1`, 200),
  line(`GET\t${HEALTH}\tHTTP/1.1`),
  line(`GET ${HEALTH} HTTP/1.1 HTTP/1.1`),
  line(`GET ${HEALTH} HTTP/9.9`),
  line(`GET ${HEALTH} HTTP/1.2`),
  line(`GET ${HEALTH} HTTP/2.0`),
  line(`GET ${HEALTH} HTTP/0.9`),
  line(`GET ${HEALTH} HTTP/-1`),
  line(`GET ${HEALTH} HTP/1.1`),
  line(`GET ${HEALTH} http/1.1`),
  line(`GET ${HEALTH} HTTP/1`),
  line(`GET ${HEALTH} HTTP/1.1\0`),
  line(`GET ${HEALTH}\0 HTTP/1.1`),
  line(`get ${HEALTH} HTTP/1.1`),
  line(`G\xc9T ${HEALTH} HTTP/1.1`),
  line(`BREW ${HEALTH} HTTP/1.1`),
  line(`${'G'.repeat(5000)} ${HEALTH} HTTP/1.1`),
  line(`CONNECT node:80 HTTP/1.1`, 405),
  line(`CONNECT ${HEALTH} HTTP/1.1`, 405),
  line(`CONNECT  HTTP/1.1`, 405),
  line(`PRI * HTTP/2.0`),
  line(`GET /${LONG} HTTP/1.1`, 431),
  line(`GET /v1/keys?prefix=${LONG} HTTP/1.1`, 431),
  { name: 'HTTP/0.9 and an empty line', bytes: 'GET /\r\n\r\n', expect: 400 },
  { name: 'HTTP/0.9, then a half-close', bytes: 'GET /\r\n', expect: 400, halfClose: true },
  { name: 'the HTTP/2 preface', bytes: 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', expect: 400 },
  {
    name: 'a TLS ClientHello',
    bytes: Buffer.from('16030100a5010000a10303000102030405060708090a0b0c0d0e0f', 'hex'),
    expect: 400,
  },
  { name: 'an SSH banner', bytes: 'SSH-2.0-OpenSSH_9.7\r\n', expect: 400 },
  { name: 'an SMTP greeting', bytes: 'EHLO there\r\n', expect: 400 },
  { name: 'a Redis command', bytes: '*1\r\n$4\r\nPING\r\n', expect: 400 },
  { name: 'a PROXY protocol line', bytes: `PROXY TCP4 1.2.3.4 5.6.7.8 1 2\r\n`, expect: 400 },
  { name: 'NUL bytes', bytes: Buffer.alloc(4096), expect: 400 },
  { name: '0xff bytes', bytes: Buffer.alloc(4096, 0xff), expect: 400 },
  { name: 'a WebSocket frame without a handshake', bytes: Buffer.from('8180000000ff00', 'hex'), expect: 400 },
  { name: 'a CBOR map', bytes: Buffer.from('bf616101ff', 'hex'), expect: 400 },
  { name: 'a response instead of a request', bytes: 'HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n', expect: 400 },
  { name: 'no bytes, then a half-close', bytes: '', expect: 'closed', halfClose: true },
  { name: 'only empty lines, then a half-close', bytes: '\r\n\r\n\r\n', expect: 'closed', halfClose: true },
  { name: 'half a request line, then a half-close', bytes: 'GET /v1/he', expect: 400, halfClose: true },
  { name: 'partial headers, then a half-close', bytes: `GET ${HEALTH} HTTP/1.1\r\nHo`, expect: 400, halfClose: true },
  { name: 'partial headers, then a reset', bytes: `GET ${HEALTH} HTTP/1.1\r\nHost: no`, expect: 'abandoned' },
  {
    name: 'half a body, then a reset',
    bytes: requestText('PUT', '/v1/data/half', ['Content-Length: 100'], 'half'),
    expect: 'abandoned',
  },
  {
    name: 'half a chunk, then a reset',
    bytes: requestText('PUT', '/v1/data/half', ['Transfer-Encoding: chunked'], '64\r\nhalf'),
    expect: 'abandoned',
  },
  {
    name: 'half a gossip message, then a reset',
    bytes: requestText('POST', '/v1/gossip/message', ['Content-Length: 14000000'], '{"type":"PUT"'),
    expect: 'abandoned',
  },
  { name: 'a request, then an immediate reset', bytes: requestText('GET', '/v1/metrics'), expect: 'abandoned' },
  {
    name: 'a write, then an immediate reset',
    bytes: requestText('PUT', '/v1/data/gone', ['Content-Length: 1'], 'x'),
    expect: 'abandoned',
  },

  header('header without a colon', 'Colonless', 400),
  header('header with an empty name', ': value', 400),
  header('header with a space in its name', 'X Y: z', 400),
  header('header with a space before the colon', 'X-Y : z', 400),
  header('header with a control character in its name', 'X-\x01: z', 400),
  header('header with NUL in its value', 'X-Y: a\0b', 400),
  header('header with a lone CR in its value', 'X-Y: a\rb', 400),
  header('header folded onto a second line', 'X-Y: a| b', 400),
  header('header with bytes above 0x7f', 'X-Y: \xff\xfe\x80', 200),
  header('header named __proto__', '__proto__: polluted', 200),
  header('header named constructor', 'constructor: polluted', 200),
  header('header of 100 kB', `X-Y: ${'a'.repeat(100_000)}`, 431),
  header('header name of 100 kB', `${'a'.repeat(100_000)}: y`, 431),
  // Above about 1000 headers, Node.js 20 drops the rest and Node.js 26 rejects the request.
  header('900 short headers', Array(900).fill('X-Y: z').join('|'), 200),
  header('9000 short headers', Array(9000).fill('X-Y: z').join('|'), 431),
  header('Origin with bytes above 0x7f', 'Origin: \xff\xfe', 200),
  header('Origin with a tab', 'Origin: a\tb', 200),
  header('two Origin headers', 'Origin: a|Origin: b', 200),
  header('Origin of 8 kB', `Origin: ${'o'.repeat(8000)}`, 200),
  header('bare LF line endings', 'X-Y: a\nX-Z: b', 400),

  ...each(['', 'a b', '[::1', 'x:99999', '\xff', 'a@b'], 400, (host) => ({
    name: `Host ${JSON.stringify(host)} on the data plane`,
    bytes: requestText('GET', '/v1/data/canary', [`Host: ${host}`]),
  })),
  ...each(['', 'http://x/', '[::1', 'x:65536'], 400, (host) => ({
    name: `Host ${JSON.stringify(host)} on the gossip plane`,
    bytes: requestText('POST', '/v1/gossip/message', [`Host: ${host}`, 'Content-Length: 2'], '{}'),
  })),
  { name: 'no Host', bytes: `GET ${HEALTH} HTTP/1.1\r\n\r\n`, expect: 400 },
  { name: 'no Host on the data plane', bytes: 'GET /v1/data/canary HTTP/1.1\r\n\r\n', expect: 400 },
  { name: 'no Host in HTTP/1.0, which does not require it', bytes: `GET ${HEALTH} HTTP/1.0\r\n\r\n`, expect: 200 },
  header('two different Host headers', 'Host: a|Host: b', 400),
  header('two identical Host headers', 'Host: a|hOST: a', 400),
];

const KEY = '/v1/data/hostile';
const CHUNKED = 'Transfer-Encoding: chunked';
const MAX_VALUE_BYTES = 10 * 1024 * 1024;

const put = (name: string, headers: readonly string[], body: string, expect: HostileInput['expect']): HostileInput => ({
  name,
  bytes: requestText('PUT', KEY, headers, body),
  expect,
});

const get = (target: string, expect: number): HostileInput => ({
  name: `target ${JSON.stringify(target).slice(0, 60)}`,
  bytes: requestText('GET', target),
  expect,
});

const upgrade = (target: string, headers: readonly string[], expect: number): HostileInput => ({
  name: `upgrade of ${target} with ${JSON.stringify(headers).slice(0, 60)}`,
  bytes: requestText('GET', target, headers),
  expect,
});

const FRAMING: readonly HostileInput[] = [
  put('two different Content-Lengths', ['Content-Length: 1', 'Content-Length: 2'], 'a', 400),
  put('two equal Content-Lengths', ['Content-Length: 1', 'Content-Length: 1'], 'a', 400),
  put('Content-Length and Transfer-Encoding', ['Content-Length: 5', CHUNKED], '0\r\n\r\n', 400),
  put('Transfer-Encoding and Content-Length', [CHUNKED, 'Content-Length: 5'], '0\r\n\r\n', 400),
  ...each(['-1', '1.5', 'one', '', '+1', '0x1', '1e3', '1, 1', '99999999999999999999'], 400, (length) => ({
    name: `Content-Length ${JSON.stringify(length)}`,
    bytes: requestText('PUT', KEY, [`Content-Length: ${length}`], 'a'),
  })),
  put('Content-Length of a petabyte', ['Content-Length: 1125899906842624'], 'a', 413),
  put('Content-Length beyond 2^53', ['Content-Length: 9007199254740993'], 'a', 413),
  ...each(['gzip', 'gzip, chunked', 'chunked, chunked', 'identity', 'chunke', ''], 400, (coding) => ({
    name: `Transfer-Encoding ${JSON.stringify(coding)}`,
    bytes: requestText('PUT', KEY, [`Transfer-Encoding: ${coding}`], '0\r\n\r\n'),
  })),
  {
    name: 'Transfer-Encoding in HTTP/1.0',
    bytes: `PUT ${KEY} HTTP/1.0\r\nHost: node\r\n${CHUNKED}\r\n\r\n0\r\n\r\n`,
    expect: 400,
  },
  ...each(['zz', '-1', '', ' ', '0x1', 'f'.repeat(20), '1 1', '\0'], 400, (size) => ({
    name: `chunk size ${JSON.stringify(size)}`,
    bytes: requestText('PUT', KEY, [CHUNKED], `${size}\r\na\r\n0\r\n\r\n`),
  })),
  put('chunk longer than its size', [CHUNKED], '1\r\nabcdef\r\n0\r\n\r\n', 400),
  put('chunk extensions of 20 kB', [CHUNKED], `1;${'x'.repeat(20_000)}\r\na\r\n0\r\n\r\n`, 413),
  put('trailers of 20 kB', [CHUNKED], `1\r\na\r\n0\r\nX-Y: ${'x'.repeat(20_000)}\r\n\r\n`, 431),
  put('a malformed trailer', [CHUNKED], '1\r\na\r\n0\r\n\x01\x02\r\n\r\n', 400),
  put('a body that is never finished', ['Content-Length: 10'], 'a', 'abandoned'),
  { ...put('a truncated body', ['Content-Length: 10'], 'a', 400), halfClose: true },
  { ...put('a truncated chunk', [CHUNKED], '64\r\nabc', 400), halfClose: true },
  put('an unknown Expect value', ['Expect: miracles', 'Content-Length: 1'], 'a', 417),
  put('an empty Expect value', ['Expect: ', 'Content-Length: 1'], 'a', 417),
  put('100-continue for a petabyte', ['Expect: 100-continue', 'Content-Length: 1125899906842624'], '', 413),
  put('100-continue with an invalid length', ['Expect: 100-continue', 'Content-Length: -1'], '', 400),
  {
    name: 'a value one byte over the limit',
    bytes: requestBytes('PUT', KEY, Buffer.alloc(MAX_VALUE_BYTES + 1)),
    expect: 413,
  },
  {
    name: '16 MB of garbage in a chunked body',
    bytes: Buffer.concat([
      Buffer.from(requestText('PUT', KEY, [CHUNKED], 'f00000\r\n')),
      Buffer.alloc(0xf00000, 0xee),
      Buffer.from('\r\n0\r\n\r\n'),
    ]),
    expect: 413,
  },
  {
    name: 'a body wrongly marked as gzip',
    bytes: requestBytes('PUT', KEY, 'not gzip', ['Content-Encoding: gzip']),
    expect: 415,
  },
  {
    name: 'the encoding identity',
    bytes: requestBytes('PUT', KEY, 'plain', ['Content-Encoding: identity']),
    expect: 201,
  },
  { name: 'GET with a body', bytes: requestBytes('GET', '/v1/health', 'body'), expect: 200 },
  { name: 'HEAD with a body', bytes: requestBytes('HEAD', KEY, 'body'), expect: 200 },
];

const TARGETS: readonly HostileInput[] = [
  get('*', 400),
  get('//', 404),
  get('///v1/health', 404),
  get('/%', 404),
  get('/%zz', 404),
  get('/%00', 404),
  get('/%c0%af', 404),
  get('/%2e%2e/%2e%2e/etc/passwd', 404),
  get('/../../etc/passwd', 404),
  get('/\\..\\', 400),
  get('/v1/health\\', 400),
  get('/\xff\xfe', 400),
  get('/v1/health%00', 404),
  get('/v1%2Fhealth', 404),
  get('/v1/%68ealth', 200),
  get('/v1/data/', 400),
  get('/v1/data/%', 400),
  get('/v1/data/%zz', 400),
  get('/v1/data/%ff', 400),
  get('/v1/data/%c0%af', 400),
  get('/v1/data/%ed%a0%80', 400),
  get('/v1/data/%f4%90%80%80', 400),
  get('/v1/data/\xff', 400),
  get('/v1/data/\xc3\xa9', 400),
  get(`/v1/data/${'k'.repeat(1025)}`, 400),
  get(`/v1/data/${'%F0%9F%94%A5'.repeat(257)}`, 400),
  get('/v1/data/__proto__', 404),
  get('/v1/data/constructor', 404),
  get('/v1/data/hasOwnProperty?ttl=__proto__', 404),
  get('/v1/data/..%2f..%2fetc%2fpasswd', 404),
  get('/__proto__', 404),
  get('/v1/__proto__/constructor', 404),
  get('/v1/keys?limit=%&prefix=%zz&cursor=%', 400),
  get('/v1/keys?prefix=%ff%fe&cursor=%c0', 200),
  get('/v1/keys?limit=1e999&limit=-1', 400),
  get('/v1/keys?__proto__=1&constructor=2&limit[]=3', 200),
  get(`/v1/keys?${'a=1&'.repeat(3000)}`, 200),
  get('/v1/keys?limit=99999999999999999999999', 200),
  get('/v1/data/x?ttl=%', 404),
  get('?', 400),
  get('v1/health', 400),
  get('node:80', 400),
  get('http://', 400),
  get('http:///v1/health', 400),
  get('http://[::1/v1/health', 400),
  get('http://a b/v1/health', 400),
  get('http://user@node/v1/health', 400),
  get('http://node:99999/v1/health', 400),
  get('http://\xff/v1/health', 400),
  get('ftp://node/v1/health', 400),
  get('file:///etc/passwd', 400),
  get('javascript:alert(1)', 400),
  get('http://other.test/latest/meta-data', 404),
  { name: 'OPTIONS with an invalid target', bytes: requestText('OPTIONS', 'nothing'), expect: 400 },
  { name: 'OPTIONS with an invalid host', bytes: requestText('OPTIONS', 'http://[::1/'), expect: 400 },
  {
    name: 'TRACE, which would echo the request',
    bytes: requestText('TRACE', '/v1/health', ['Cookie: secret']),
    expect: 405,
  },
  ...each(['PATCH', 'PROPFIND', 'LOCK', 'M-SEARCH', 'PURGE', 'QUERY'], 405, (method) => ({
    name: `method ${method}`,
    bytes: requestText(method, KEY, ['Content-Length: 0']),
  })),
];

const WEBSOCKET = ['Connection: Upgrade', 'Upgrade: websocket'];
const WEBSOCKET_KEY = [...WEBSOCKET, 'Sec-WebSocket-Version: 13', 'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA=='];

const UPGRADES: readonly HostileInput[] = [
  ...['/', '/v1/health', '/v1/data/canary', '/v1/gossip/message', '*'].map((target) =>
    upgrade(target, WEBSOCKET_KEY, 404),
  ),
  upgrade('nonsense:', WEBSOCKET_KEY, 400),
  upgrade('/v1/health', WEBSOCKET, 404),
  upgrade('/v1/health', [...WEBSOCKET, 'Sec-WebSocket-Key: \xff'], 404),
  upgrade('/v1/health', [...WEBSOCKET, 'Sec-WebSocket-Version: -1'], 404),
  upgrade('/v1/health', [...WEBSOCKET, 'Host: [::1'], 404),
  upgrade('/v1/health', ['Connection: upgrade, HTTP2-Settings', 'Upgrade: h2c', 'HTTP2-Settings: AAMAAABk'], 200),
  upgrade('/v1/health', ['Connection: Upgrade', 'Upgrade: TLS/1.0'], 200),
  upgrade('/v1/health', ['Connection: Upgrade', 'Upgrade: \xff'], 200),
  upgrade('/v1/health', ['Connection: Upgrade', 'Upgrade: a', 'Upgrade: b'], 200),
  upgrade('/v1/health', ['Connection: Upgrade', `Upgrade: ${'u'.repeat(8000)}`], 200),
  upgrade('/v1/health', ['Connection: Upgrade', 'Upgrade: '], 200),
  upgrade('/v1/health', ['Connection: Upgrade'], 200),
  upgrade('/v1/health', ['Upgrade: websocket'], 200),
  {
    name: 'upgrade of a write',
    bytes: requestText('PUT', KEY, [...WEBSOCKET_KEY, 'Content-Length: 1'], 'a'),
    expect: 404,
  },
];

const PIPELINED: readonly HostileInput[] = [
  {
    name: 'garbage pipelined behind a valid request',
    bytes: `${requestText('GET', '/v1/health')}\x01\x02\x03\r\n\r\n`,
    expect: 200,
  },
  {
    name: 'upgrade pipelined behind a valid request',
    bytes: requestText('GET', '/v1/health') + requestText('GET', '/v1/ws', WEBSOCKET_KEY),
    expect: 200,
  },
  {
    name: 'CONNECT pipelined behind a valid request',
    bytes: requestText('GET', '/v1/health') + requestText('CONNECT', 'node:80'),
    expect: 200,
  },
  {
    name: 'a thousand pipelined requests',
    bytes: requestText('GET', '/v1/data/canary').repeat(1000),
    expect: 200,
  },
  {
    name: 'a smuggled request behind a short Content-Length',
    bytes: requestText('PUT', KEY, ['Content-Length: 1'], `a${requestText('FROB', '/v1/data/canary')}`),
    expect: 201,
  },
];

/** Requests that look like HTTP but have unusual framing, targets, upgrades or pipelining. */
export const HTTP_INPUTS: readonly HostileInput[] = [...FRAMING, ...TARGETS, ...UPGRADES, ...PIPELINED];
