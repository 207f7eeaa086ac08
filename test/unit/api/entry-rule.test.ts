import { describe, expect, it } from 'vitest';
import { checkEntry, entrySettingsOf, reachOf } from '../../../src/api/routing/entry-rule.js';
import { reachText } from '../../../src/basics/reach.js';
import { rangeList } from '../../../src/config/address-ranges.js';
import { originList } from '../../../src/config/origin-list.js';
import { defaultConfig } from '../../../src/config/resolve.js';

const OWN = '203.0.113.1';
const SEED = '203.0.113.2';
const STRANGER = '198.51.100.7';
const LAN = '192.168.1.9';
const ROUTES = ['health', 'peers', 'admin', 'metrics', 'data'];

const SECRET = { clusterSecrets: ['s'.repeat(32)] };
const TOKENS = { ...SECRET, clientToken: 't'.repeat(32) };
const CERTIFICATES = { tlsCertFile: 'crt', tlsKeyFile: 'key', tlsCaFile: 'ca' };
const ROOT_LIST = { network: 'public', omegaDomain: 'example.org' };
const ATTACHED = { isAttached: true };

function reasonFor(visit, { isAttached = false, mayAttach = false, ...config } = {}) {
  const settings = entrySettingsOf({ ...defaultConfig(), address: 'Node.example', ...config }, 'box');
  const around = { isAttached, mayAttach, own: new Set([OWN]), peers: new Set([SEED]) };
  return checkEntry({ route: 'data', addresses: [LAN], headers: {}, ...visit }, settings, around)?.reason;
}

const routesFor = (visit, config) => ROUTES.filter((route) => !reasonFor({ route, ...visit }, config)).join(' ');
const ALL = ROUTES.join(' ');

describe('the routes that an address gets through to', () => {
  it.each([
    ['a stranger', {}, STRANGER, 'health'],
    ['a private address', {}, LAN, ALL],
    ['a seed', {}, SEED, ALL],
    ['this machine', {}, OWN, ALL],
    ['a stranger, with a secret', SECRET, STRANGER, 'health peers'],
    ['a stranger, while a secret is added', { ...SECRET, alsoAcceptUnsigned: true }, STRANGER, 'health'],
    ['a stranger, with client certificates', CERTIFICATES, STRANGER, 'health peers'],
    ['a stranger, while TLS is turned on', { ...CERTIFICATES, tlsMode: 'prefer' }, STRANGER, 'health'],
    ['a stranger, with TLS but no CA', { ...CERTIFICATES, tlsCaFile: undefined }, STRANGER, 'health'],
    ['a stranger, with tokens', TOKENS, STRANGER, 'health peers data'],
    ['a stranger, with protected metrics', { ...TOKENS, protectMetrics: true }, STRANGER, 'health peers metrics data'],
    ['a stranger, with protected metrics but no tokens', { protectMetrics: true }, STRANGER, 'health'],
    ['a stranger, with an admin token', { adminToken: 'a'.repeat(32) }, STRANGER, 'health admin'],
    ['a stranger in --allow-from', { allowFrom: ['198.51.100.0/24'] }, STRANGER, ALL],
    ['a stranger outside --allow-from', { allowFrom: ['198.51.101.0/24', '::/0'] }, STRANGER, 'health'],
    ['a stranger, with --allow-from all', { allowFrom: ['all'] }, STRANGER, ALL],
    ['a stranger on an open network', ROOT_LIST, STRANGER, ALL],
    ['a stranger, if a root list only names seeds', { ...ROOT_LIST, network: 'private' }, STRANGER, 'health'],
    ["an attached node's neighbour", ATTACHED, LAN, 'health peers'],
    ["an attached node's seed", ATTACHED, SEED, 'health peers'],
    ["an attached node's machine", ATTACHED, OWN, ALL],
    ["an attached node's neighbour on an open network", { ...ATTACHED, ...ROOT_LIST }, LAN, 'health peers'],
    ["an attached node's neighbour, with tokens", { ...ATTACHED, ...TOKENS }, LAN, ALL],
    ["an attached node's neighbour, with --host", { ...ATTACHED, host: '0.0.0.0' }, LAN, ALL],
    ['a stranger, if an attached node has --host', { ...ATTACHED, host: '0.0.0.0' }, STRANGER, 'health'],
    ["an attached node's neighbour in --allow-from", { ...ATTACHED, allowFrom: [LAN] }, LAN, ALL],
    ["an attached node's other neighbour", { ...ATTACHED, allowFrom: [LAN] }, '192.168.1.10', 'health peers'],
    [
      'a neighbour, while a node with a secret may attach',
      { ...SECRET, mayAttach: true },
      LAN,
      'health peers admin metrics',
    ],
    ['the same with tokens', { ...TOKENS, mayAttach: true }, LAN, ALL],
    ['the same without a secret', { mayAttach: true }, LAN, 'health admin metrics'],
    ['the same with --host', { mayAttach: true, host: '0.0.0.0' }, LAN, ALL],
    ['the same in --allow-from', { mayAttach: true, allowFrom: [LAN] }, LAN, ALL],
    ['the same on an open network', { mayAttach: true, ...ROOT_LIST }, LAN, 'health peers admin metrics'],
    ['a seed, while a node may attach', { mayAttach: true }, SEED, 'health peers admin metrics'],
    ['a program beside mcp', { ...ATTACHED, ...TOKENS, isPortPrivate: true }, '127.0.0.1', 'health peers'],
  ])('%s', (_, config, address, routes) => {
    expect(routesFor({ addresses: [address] }, config)).toBe(routes);
  });

  it('needs both the proxy and its client to be allowed', () => {
    const pairs = [
      [LAN, LAN],
      [LAN, STRANGER],
      [STRANGER, LAN],
      [LAN, ''],
    ];
    expect(pairs.map((addresses) => reasonFor({ addresses }))).toEqual([undefined, 'address', 'address', 'address']);
  });

  it("takes a token for the metrics, and only the own client's token on a private port", () => {
    expect(reasonFor({ route: 'metrics', addresses: [STRANGER], token: 'client' }, TOKENS)).toBeUndefined();
    const config = { ...ATTACHED, isPortPrivate: true };
    expect(['client', 'process'].map((token) => reasonFor({ token }, config))).toEqual(['address', undefined]);
  });
});

describe('a default node', () => {
  it.each(
    `127.9.9.9 ::1 ::ffff:127.0.0.1 10.0.0.1 172.16.0.1 172.31.255.255 100.64.0.1 169.254.3.4 fd12::1 fe80::1%br-1.2
    ::ffff:10.0.0.1 ::ffff:a00:1 ::ffff:${SEED}`.split(/\s+/),
  )('serves %s', (address) => expect(reasonFor({ addresses: [address] })).toBeUndefined());

  it.each(
    `172.32.0.1 100.128.0.1 2001:db8::1 ::ffff:${STRANGER} ::10.0.0.1 64:ff9b::10.0.0.1 2002:a00:1:: 0.0.0.0 :: 10 012.0.0.1
    localhost`.split(/\s+/),
  )('refuses %s', (address) => expect(reasonFor({ addresses: [address] })).toBe('address'));
});

describe('--allow-from', () => {
  it.each([
    ['2001:DB8::/32', '2001:db8:5::1'],
    ['198.51.100.0/24', `::ffff:${STRANGER}`],
    ['::ffff:198.51.100.0/120', STRANGER],
    ['0.0.0.0/0', STRANGER],
  ])('%s lets %s in', (range, address) => {
    expect(reasonFor({ addresses: [address] }, { allowFrom: [range] })).toBeUndefined();
  });

  it.each(['10/8', '10.0.0.0/33', '10.0.0.0/', '::/129', '::ffff:0:0/8', 'example.org', '010.0.0.1', '*'])(
    'rejects %s',
    (text) => expect(rangeList.parse(text).ok).toBe(false),
  );
});

describe('pages', () => {
  const BROWSER = { 'user-agent': 'Mozilla/5.0 Gecko', host: '10.0.0.1:8080' };
  const SITE = { origin: 'https://site.example' };
  const NAMED = { allowOrigins: ['https://site.example'] };

  it.each([
    ["the node's own page", { origin: 'http://10.0.0.1:8080' }, {}, true],
    ['an address that is typed in', {}, {}, true],
    ["the node's name", { host: 'node.EXAMPLE:8080' }, {}, true],
    ["the machine's name", { host: 'box:8080', origin: 'http://box:8080' }, {}, true],
    ['an IPv6 address', { host: '[fd00::1]:8080', origin: 'http://[fd00::1]:8080' }, {}, true],
    ['a page on localhost', { origin: 'http://localhost:5173' }, {}, true],
    ['a page on loopback', { origin: 'http://[::1]:5173', host: 'any.example' }, {}, true],
    ['another site', SITE, {}, false],
    ['another port', { origin: 'http://10.0.0.1:3000' }, {}, false],
    ['a name that starts like loopback', { origin: 'http://127.0.0.1.site.example' }, {}, false],
    ['a name that ends like localhost', { origin: 'http://notlocalhost' }, {}, false],
    ['a sandboxed page', { origin: 'null', referer: 'http://localhost/' }, {}, false],
    ["another site's script tag", { 'sec-fetch-site': 'cross-site' }, {}, false],
    ['a rebound name', { host: 'site.example:8080' }, {}, false],
    ['a write under a rebound name', { host: 'site.example:8080', origin: 'http://site.example:8080' }, {}, false],
    ['a named site', SITE, NAMED, true],
    ["a named site's image", { 'sec-fetch-site': 'cross-site', referer: 'https://site.example/a' }, NAMED, true],
    ["a named site's other port", { origin: 'https://site.example:8443' }, NAMED, false],
    ["a proxy's name", { host: 'site.example' }, NAMED, true],
    ['any site, with *', { ...SITE, host: 'any.example' }, { allowOrigins: ['*'] }, true],
    ['a sandboxed page, with *', { origin: 'null' }, { allowOrigins: ['*'] }, false],
    ['another site, with --allow-from all', SITE, { allowFrom: ['all'] }, false],
    ['another site on an open network', SITE, ROOT_LIST, true],
    ['curl under any name', { 'user-agent': 'curl/8', host: 'any.example' }, {}, true],
  ])('%s', (_, headers, config, isLetIn) => {
    expect(routesFor({ headers: { ...BROWSER, ...headers } }, config)).toBe(isLetIn ? ALL : 'health');
  });

  function adviceFor(headers, visit = {}, config = {}) {
    const settings = entrySettingsOf({ ...defaultConfig(), ...config });
    const around = { isAttached: false, own: new Set(), peers: new Set() };
    return checkEntry(
      { route: 'data', addresses: [LAN], headers: { ...BROWSER, ...headers }, ...visit },
      settings,
      around,
    )?.text;
  }

  it.each(['https://site.example', 'vscode-webview://1a2b3c', 'chrome-extension://abc', 'app://.'])(
    'advises --allow-origin for %s, which then lets it in',
    (origin) => {
      expect(adviceFor({ origin })).toContain('--allow-origin');
      const parsed = originList.parse(origin);
      expect(adviceFor({ origin }, {}, { allowOrigins: parsed.ok ? parsed.value : [] })).toBeUndefined();
    },
  );

  it.each([
    { origin: 'null' },
    { origin: 'null', host: 'any.example' },
    { origin: 'file://' },
    { origin: 'vscode-webview://' },
    { 'sec-fetch-site': 'cross-site' },
  ])('advises only a token for %j', (headers) => {
    expect(adviceFor(headers)).toMatch(/needs a client token.*REPRAM_CLIENT_TOKEN/);
    expect(adviceFor(headers)).not.toContain('--allow-origin');
  });

  it.each([{ route: 'admin' }, { route: 'peers' }, { isOverview: true }])(
    'advises nothing if no site can use the route: %j',
    (visit) => expect(adviceFor(SITE, visit)).toMatch(/^Site not allowed(?!.*(--allow-origin|token))/),
  );

  it("advises --allow-origin for the status page under a proxy's name", () => {
    expect(adviceFor({ host: 'site.example' }, { isOverview: true })).toContain('--allow-origin');
  });

  it('leaves another site to the routes that ask for credentials', () => {
    expect(routesFor({ headers: { ...BROWSER, ...SITE } }, TOKENS)).toBe('health peers data');
  });
});

it.each([
  ['metrics', 'Send a client token'],
  ['admin', 'REPRAM_ADMIN_TOKEN'],
])('a node with a secret and tokens names what its %s routes lack', (route, remedy) => {
  const settings = entrySettingsOf({ ...defaultConfig(), ...TOKENS });
  const around = { isAttached: false, own: new Set(), peers: new Set() };
  const text = checkEntry({ route, addresses: [STRANGER], headers: {} }, settings, around)?.text;
  expect(text).toContain(remedy);
  expect(text).not.toContain('REPRAM_CLUSTER_SECRET');
});

it.each([
  [{}, 'private addresses can read, write and join'],
  [{ host: '127.0.0.1' }, 'its own machine can read, write and join'],
  [{ host: '::1', allowFrom: [STRANGER] }, 'its own machine can read, write and join'],
  [{ host: 'localhost', ...SECRET }, 'its own machine can read and write; nodes with credentials can join'],
  [{ host: '127.0.0.1', trustProxy: true }, 'private addresses can read, write and join'],
])('the reach of a member with %o', (config, text) => {
  expect(reachText({ nodes: ['a'], ...reachOf({ ...defaultConfig(), ...config }, false) })).toBe(`a: ${text}`);
});
