import { beforeEach, describe, expect, it } from 'vitest';
import { LOOK_MS, Signer } from '../../../../src/host/omega-io/signing.js';
import { formatPrivateKey } from '../../../../src/omega/root-list.js';
import { unixTimeText } from '../../../../src/runtime/text.js';
import { KEYS, MemoryFiles, START_S, verifier } from '../../../support/root-lists.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

describe('Signer', () => {
  const LIFETIME_S = 3600;
  let clock: VirtualClock;
  let files: MemoryFiles;
  let told: string[];

  beforeEach(() => {
    clock = new VirtualClock();
    files = new MemoryFiles();
    files.files.set('/key', formatPrivateKey(KEYS));
    files.files.set('/nodes', '# roots\na.test:8080\nB.test:8080, a.test:8080\n');
    told = [];
  });

  const signer = () =>
    new Signer(
      clock,
      files,
      { keyFile: '/key', nodes: { file: '/nodes' }, lifetimeS: LIFETIME_S, version: 'omega-v1' },
      (text) => void told.push(text),
    );

  const listOf = (by: Signer) => {
    const verdict = verifier().verify(by.published.line, clock.nowMs());
    if (!verdict.ok) throw new Error(verdict.code);
    return verdict.list;
  };

  it('signs a normalized, deduplicated node list on start', async () => {
    const by = signer();
    expect(await by.start()).toMatchObject({ ok: true });
    expect(listOf(by)).toMatchObject({ nodes: ['a.test:8080', 'b.test:8080'], expiresS: START_S + LIFETIME_S });
    by.stop();
    expect(clock.pendingTimers).toBe(0);
  });

  it('signs again at half the lifetime, so that the list is always valid for at least that long', async () => {
    const by = signer();
    await by.start();
    await clock.run((LIFETIME_S / 2) * 1000 - LOOK_MS);
    expect(told).toHaveLength(1);
    await clock.run(2 * LOOK_MS);
    expect(told).toHaveLength(2);
    expect(listOf(by).expiresS).toBeGreaterThan(START_S + 1.4 * LIFETIME_S);
    by.stop();
  });

  it('signs a changed node file at the next poll, with a later expiry', async () => {
    const by = signer();
    await by.start();
    const before = listOf(by);
    const serial = by.published.serial;
    files.files.set('/nodes', 'c.test:1');
    await clock.run(LOOK_MS);
    expect(listOf(by).nodes).toEqual(['c.test:1']);
    expect(listOf(by).expiresS).toBeGreaterThan(before.expiresS);
    expect(by.published.serial).toBeGreaterThan(serial);
    by.stop();
  });

  it('keeps increasing the expiry after the clock is set back', async () => {
    const by = signer();
    await by.start();
    const before = listOf(by).expiresS;
    clock.jump(-600_000);
    files.files.set('/nodes', 'c.test:1');
    await clock.run(LOOK_MS);
    expect(listOf(by).expiresS).toBe(before + 1);
    by.stop();
  });

  it('keeps the previous list if the node file is invalid, and reports each problem once', async () => {
    const by = signer();
    await by.start();
    const { line: before } = by.published;
    for (const bad of ['c.test', '', 'n:1\n'.repeat(100_000)]) {
      files.files.set('/nodes', bad);
      await clock.run(3 * LOOK_MS);
    }
    expect(by.published.line).toBe(before);
    expect(told.filter((text) => text.startsWith('signing failed'))).toHaveLength(3);
    by.stop();
  });

  it.each([
    ['cannot read the key file "/key" (ENOENT)', () => files.files.delete('/key')],
    ['expected a base64-encoded', () => files.files.set('/key', 'secret words')],
    [
      'public half does not match its private half',
      () => files.files.set('/key', Buffer.alloc(64, 1).toString('base64')),
    ],
    ['contains no nodes', () => files.files.set('/nodes', '')],
    [
      'more than 1000 nodes',
      () => files.files.set('/nodes', Array.from({ length: 1001 }, (_, i) => `n${i}:1`).join('\n')),
    ],
  ])('fails to start if it cannot sign the first list: %s', async (why, damage) => {
    damage();
    const by = signer();
    const signed = await by.start();
    expect(signed).toMatchObject({ ok: false, reason: expect.stringContaining(why) });
    expect(JSON.stringify(signed)).not.toContain('secret words');
    expect(clock.pendingTimers).toBe(0);
  });
});

it('unixTimeText falls back to Unix seconds outside the range of Date', () => {
  expect(unixTimeText(0)).toBe('1970-01-01T00:00:00Z');
  expect(unixTimeText(9_007_199_254_740_991)).toBe('9007199254740991 (Unix seconds)');
});
