import { describe, expect, test } from 'vitest';
import { AdminAccess } from '../../../../src/network/http/admin-access.js';
import { fakeRequest } from './exchange.js';

const TOKEN = 'a-token-of-the-tests';
const LOCAL = { host: 'localhost:8080' };

describe('with a token', () => {
  const access = new AdminAccess(TOKEN);

  test.each([
    ['from another machine', '192.0.2.1', { host: 'node.example' }],
    ['through a proxy', '127.0.0.1', { host: 'node.example', 'x-forwarded-for': '192.0.2.1', via: '1.1 proxy' }],
  ])('admits a request that presents it %s', (_, address, headers) => {
    for (const authorization of [`Bearer ${TOKEN}`, `bearer  ${TOKEN}`]) {
      expect(access.whyNotAdmin(fakeRequest({ ...headers, authorization }, address))).toBeUndefined();
    }
  });

  test.each([
    ['none', {}, 401],
    ['another scheme', { authorization: `Basic ${TOKEN}` }, 401],
    ['no token after the scheme', { authorization: 'Bearer ' }, 401],
    ['another token', { authorization: 'Bearer another-token-of-tests' }, 403],
    ['a prefix of the token', { authorization: `Bearer ${TOKEN.slice(0, -1)}` }, 403],
    ['the token with a suffix', { authorization: `Bearer ${TOKEN}s` }, 403],
    ['the token in upper case', { authorization: `Bearer ${TOKEN.toUpperCase()}` }, 403],
  ])('rejects a request that presents %s, even on loopback', (_, headers, status) => {
    const refusal = access.whyNotAdmin(fakeRequest({ ...LOCAL, ...headers }, '127.0.0.1'));
    expect(refusal).toMatchObject({ status, headers: status === 401 ? ['WWW-Authenticate', 'Bearer'] : [] });
    expect(refusal?.text).not.toContain(TOKEN);
  });
});

describe('without a token', () => {
  const access = new AdminAccess(undefined);

  test.each([
    ['127.0.0.1', LOCAL],
    ['::1', { host: '[::1]:8080' }],
    ['::ffff:127.0.0.1', { host: '127.0.0.1' }],
    ['127.0.0.2', { host: 'LOCALHOST', origin: 'http://localhost', 'sec-fetch-site': 'same-origin' }],
    ['127.0.0.1', { ...LOCAL, 'sec-fetch-site': 'none' }],
    ['127.0.0.1', { ...LOCAL, authorization: 'Bearer of-another-node' }],
  ])('admits a request from the same machine: %s, %j', (address, headers) => {
    expect(access.whyNotAdmin(fakeRequest(headers, address))).toBeUndefined();
  });

  test.each([
    ['192.0.2.1', LOCAL, 'did not come from a loopback address'],
    ['::ffff:192.0.2.1', LOCAL, 'did not come from a loopback address'],
    ['', LOCAL, 'did not come from a loopback address'],
    [
      '127.0.0.1',
      { ...LOCAL, 'x-forwarded-for': '127.0.0.1' },
      'through a proxy (it has the header "x-forwarded-for")',
    ],
    ['127.0.0.1', { ...LOCAL, forwarded: 'for=127.0.0.1' }, 'through a proxy'],
    ['127.0.0.1', { ...LOCAL, via: '1.1 proxy' }, 'through a proxy'],
    ['127.0.0.1', { ...LOCAL, 'x-real-ip': '127.0.0.1' }, 'through a proxy'],
    ['127.0.0.1', { ...LOCAL, 'x-forwarded-host': 'localhost' }, 'through a proxy'],
    ['127.0.0.1', { host: 'rebound.example:8080' }, 'is addressed to "rebound.example:8080"'],
    ['127.0.0.1', { host: 'localhost.example' }, 'is addressed to'],
    ['127.0.0.1', { host: '127.0.0.1.example' }, 'is addressed to'],
    ['127.0.0.1', {}, 'is addressed to ""'],
    ['127.0.0.1', { ...LOCAL, origin: 'https://page.example' }, 'a web page at "https://page.example"'],
    ['127.0.0.1', { ...LOCAL, origin: 'http://localhost:3000' }, 'a web page at "http://localhost:3000"'],
    ['127.0.0.1', { ...LOCAL, origin: 'null' }, 'a web page at "null"'],
    ['127.0.0.1', { ...LOCAL, 'sec-fetch-site': 'cross-site' }, 'a cross-origin web page'],
    ['127.0.0.1', { ...LOCAL, 'sec-fetch-site': 'same-site' }, 'a cross-origin web page'],
  ])('rejects other requests, and explains why and what to do: %s, %j', (address, headers, why) => {
    const refusal = access.whyNotAdmin(fakeRequest(headers, address));
    expect(refusal).toMatchObject({ status: 401, headers: ['WWW-Authenticate', 'Bearer'] });
    expect(refusal?.text).toContain(why);
    expect(refusal?.text).toContain('REPRAM_ADMIN_TOKEN or --admin-token-file');
  });

  test('rejects HTTP/1.0, because a proxy using it may add no headers', () => {
    const req = fakeRequest(LOCAL, '127.0.0.1');
    req.httpVersionMinor = 0;
    expect(access.whyNotAdmin(req)).toMatchObject({ status: 401, text: expect.stringContaining('HTTP/1.0') });
  });
});
