import { beforeEach, describe, expect, test } from 'vitest';
import { MAX_JOIN_TOKEN_BYTES } from '../../../../src/basics/limits.js';
import { type JoinTokens, MAX_USED_TOKENS } from '../../../../src/gossip/topology/join-tokens.js';
import { ClusterKeys } from '../../../../src/network/envelope/authentication.js';
import type { BootstrapRequest } from '../../../../src/wire/message.js';
import { decodeMessage } from '../../../../src/wire/message-codec.js';
import { PROTOCOL } from '../../../../src/wire/protocol.js';
import { joinTokensOf, tokenOf } from '../../../support/join-tokens.js';
import { ReadableMetrics } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const HOUR_MS = 3_600_000;

let clock: VirtualClock;
let tokens: JoinTokens;

beforeEach(() => {
  clock = new VirtualClock();
  tokens = joinTokensOf(clock);
});

function asking(token: string | undefined, parts: Partial<BootstrapRequest> = {}): BootstrapRequest {
  const address = { address: 'new.test', gossipPort: 0, httpPort: 8080 };
  const extension = { incarnation: 1, instance: 'new1', protocol: PROTOCOL };
  return { nodeId: 'new', ...address, enclave: 'default', extension, ...(token !== undefined && { token }), ...parts };
}

/** Checks a joiner's token as a seed does, and marks it as used if it is valid. */
function redeem(at: JoinTokens, request: BootstrapRequest): string | undefined {
  const fault = at.faultOf(request);
  if (fault === undefined) at.use(request);
  return fault;
}

/** Changes one character of the payload. */
function tampered(text: string): string {
  const at = text.indexOf('.') + 20;
  return text.slice(0, at) + (text[at] === 'A' ? 'B' : 'A') + text.slice(at + 1);
}

test('a token contains its enclave, cluster, seeds and expiry', () => {
  const seeds = [
    { host: 'a.test', port: 8080 },
    { host: '2001:db8::1', port: 81 },
  ];
  const made = joinTokensOf(clock, { self: { enclave: 'blue', cluster: 'orders' } }).create(seeds, {
    ttlMs: HOUR_MS,
    once: true,
  });
  const there = joinTokensOf(clock, { self: { enclave: 'blue', cluster: 'orders' } });
  const check = there.check(made?.text ?? '');
  expect(check).toEqual({ ok: true, token: made?.token });
  expect(made?.token).toMatchObject({ enclave: 'blue', cluster: 'orders', seeds, once: true });
  expect(made?.token.expiresMs).toBe(Math.floor(clock.nowMs()) + HOUR_MS);
  expect(made?.text).toMatch(/^[\w.-]+$/);
});

test('a token that names no issuer is valid until its cluster time', async () => {
  const payload = { id: 'ab', enclave: 'default', seeds: ['a.test:8080'], until: clock.nowMs() + 1000 };
  const signed = `repram-join-1.${Buffer.from(JSON.stringify(payload)).toString('base64url')}`;
  const text = `${signed}.${new ClusterKeys({ metrics: new ReadableMetrics() }, ['secret']).signToken(signed)}`;
  await clock.run(999);
  expect(redeem(tokens, asking(text))).toBeUndefined();
  await clock.run(1);
  expect(redeem(tokens, asking(text))).toBe('expired');
});

test('a token with the longest names and hosts fits the size limit', () => {
  const name = '"'.repeat(256);
  const seeds = Array.from({ length: 4 }, (_, i) => ({ host: `${`${'a'.repeat(60)}.`.repeat(4)}${i}a`, port: 65_535 }));
  const there = joinTokensOf(clock, { self: { enclave: name, cluster: name } });
  const text = there.create(seeds, { ttlMs: HOUR_MS, once: true })?.text ?? '';
  expect(text.length).toBeLessThanOrEqual(MAX_JOIN_TOKEN_BYTES);
  expect(there.check(text).ok).toBe(true);
});

describe('a token is rejected', () => {
  test.each([
    ['if it is garbage', () => 'rubbish', 'malformed'],
    ['if it is empty', () => '', 'malformed'],
    ['if it is truncated', () => tokenOf(tokens).slice(0, -1), 'malformed'],
    ['if a second token follows it', () => `${tokenOf(tokens)}\n${tokenOf(tokens)}`, 'malformed'],
    ['if it is too long', () => `repram-join-1.${'A'.repeat(1e6)}.${'0'.repeat(64)}`, 'malformed'],
    ['if it has a later format version', () => tokenOf(tokens).replace('join-1', 'join-2'), 'malformed'],
    ['if it was tampered with', () => tampered(tokenOf(tokens)), 'signature'],
    ['if it was signed with another secret', () => tokenOf(joinTokensOf(clock, { secrets: ['other'] })), 'signature'],
    ['if it is for another cluster', () => tokenOf(joinTokensOf(clock, { self: { cluster: 'green' } })), 'cluster'],
    ['if it is for another enclave', () => tokenOf(joinTokensOf(clock, { self: { enclave: 'green' } })), 'enclave'],
    ['if it has expired', () => tokenOf(tokens, { ttlMs: 0 }), 'expired'],
  ])('%s', (_, text, fault) => {
    const here = joinTokensOf(clock, { self: { cluster: 'blue' } });
    expect(here.check(text())).toMatchObject({ ok: false, fault });
    expect(redeem(here, asking(text()))).toBe(fault);
  });

  test('from the exact moment it expires', async () => {
    const text = tokenOf(tokens, { ttlMs: 1000 });
    await clock.run(999);
    expect(tokens.check(text).ok).toBe(true);
    await clock.run(1);
    expect(tokens.check(text)).toMatchObject({ ok: false, fault: 'expired' });
  });

  test('as missing if the request has none or comes from an upstream node', () => {
    expect(redeem(tokens, asking(undefined))).toBe('missing');
    const { extension: _, ...older } = asking(tokenOf(tokens));
    expect(redeem(tokens, older)).toBe('missing');
  });
});

test('a node without a secret neither creates nor accepts tokens', () => {
  const open = joinTokensOf(clock, { secrets: [] });
  expect(open.create([{ host: 'a.test', port: 1 }], { ttlMs: HOUR_MS, once: false })).toBeUndefined();
  expect(open.check(tokenOf(tokens))).toEqual({ ok: false, fault: 'signature' });
});

test.each([
  [['old'], ['new', 'old']],
  [
    ['new', 'old'],
    ['old', 'new'],
  ],
])('during a secret rotation, a token created with %j is accepted with %j', (made, there) => {
  const text = tokenOf(joinTokensOf(clock, { secrets: made }));
  expect(joinTokensOf(clock, { secrets: there }).check(text).ok).toBe(true);
});

test('token signatures and message signatures are not interchangeable', () => {
  const keys = new ClusterKeys({ metrics: new ReadableMetrics() }, ['secret']);
  const text = tokenOf(tokens);
  const signed = text.slice(0, text.lastIndexOf('.'));
  const signature = text.slice(text.lastIndexOf('.') + 1);
  expect(keys.verify(Buffer.from(signed), signature)).toBe('invalid');
  expect(decodeMessage(Buffer.from(signed)).ok).toBe(false);
  expect(tokens.check(`${signed}.${keys.sign(Buffer.from(signed))}`)).toEqual({ ok: false, fault: 'signature' });
});

describe('a single-use token', () => {
  test('admits only one process, allows that process to retry, and reports the use once', async () => {
    const told: string[] = [];
    tokens.uses.subscribe(({ nodeId }) => void told.push(nodeId));
    const text = tokenOf(tokens, { once: true });
    expect([redeem(tokens, asking(text)), redeem(tokens, asking(text))]).toEqual([undefined, undefined]);
    expect(redeem(tokens, asking(text, { nodeId: 'other' }))).toBe('used');
    expect(redeem(tokens, asking(text, { extension: { incarnation: 2, instance: 'new2', protocol: PROTOCOL } }))).toBe(
      'used',
    );
    await clock.run(0);
    expect(told).toEqual(['new']);
  });

  test('is rejected while the table of used tokens is full, and accepted once those expire', async () => {
    const expiresMs = clock.nowMs() + 1000;
    for (let i = 0; i < MAX_USED_TOKENS; i++) tokens.learnUse({ id: `${i}`, nodeId: 'n', instance: 'i', expiresMs });
    const text = tokenOf(tokens, { once: true });
    expect(redeem(tokens, asking(text))).toBe('crowded');
    expect(redeem(tokens, asking(tokenOf(tokens)))).toBeUndefined();
    await clock.run(1001);
    expect(redeem(tokens, asking(text))).toBeUndefined();
  });
});
