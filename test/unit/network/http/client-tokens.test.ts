import { expect, test } from 'vitest';
import { MAX_CLIENT_TOKENS, parseClientTokens } from '../../../../src/config/tokens.js';
import { ClientTokens, LOOK_MS } from '../../../../src/network/http/client-tokens.js';
import type { FileRead } from '../../../../src/omega/ports.js';
import { Reloads } from '../../../../src/runtime/reloads.js';
import { RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const ALICE = 'a-token-for-alice';
const BOB = 'a-token-for-bob/+==';

test('parses one token per line, with its name and permissions', () => {
  const text = `# the team\n\n${ALICE} alice read,write\r\n  ${BOB}\tbob@ops read # dashboards`;
  expect(parseClientTokens(text)).toEqual({
    ok: true,
    value: [
      { name: 'alice', token: ALICE, mayWrite: true },
      { name: 'bob@ops', token: BOB, mayWrite: false },
    ],
  });
});

test.each([
  ['# nobody', 'no tokens found'],
  [`${ALICE} alice read\nshort bob read`, 'line 2: invalid token: too short (length 5)'],
  [ALICE, 'line 1: invalid name; expected 1 to 30'],
  [`${ALICE} ${BOB}-and-more-than-30-characters read`, 'line 1: invalid name; expected 1 to 30'],
  [`${ALICE} alice`, 'invalid permissions; each line must be "TOKEN NAME read" or "TOKEN NAME read,write"'],
  [`${ALICE} alice write`, 'invalid permissions'],
  [`${ALICE} alice read\n${ALICE} bob read`, 'line 2: duplicate token, already used in line 1'],
  [`${ALICE} alice read\n${BOB} alice read`, 'line 2: duplicate name, already used in line 1'],
  [`${BOB} ${ALICE} alice read`, 'line 1: invalid permissions'],
  [`${BOB} ${ALICE} read keys=*`, 'line 1: invalid scope'],
  [Array.from({ length: MAX_CLIENT_TOKENS + 1 }, (_, i) => `${ALICE}${i} a${i} read`).join('\n'), 'the limit is 100'],
])('reports an invalid file without revealing a token: %j', (text, why) => {
  const parsed = parseClientTokens(text);
  expect(parsed).toMatchObject({ ok: false, detail: expect.stringContaining(why) });
  expect(parsed).not.toMatchObject({ detail: expect.stringContaining(ALICE) });
});

test('reloads a changed file at the next poll, and keeps the previous tokens if it is invalid', async () => {
  const clock = new VirtualClock();
  const log = new RecordingLog();
  let file: FileRead = { kind: 'read', text: `${ALICE} alice read,write` };
  const config = { clientTokensFile: 'tokens', clientToken: 'that-of-the-commands', clusterSecrets: [] };
  const tokens = await ClientTokens.open(config, { read: () => Promise.resolve(file) });
  const who = (): unknown[] => [ALICE, BOB, config.clientToken].map((token) => tokens.holderOf(token)?.name);
  tokens.start({ clock, log, reloads: new Reloads(clock) });
  expect(who()).toEqual(['alice', undefined, undefined]);
  file = { kind: 'read', text: `${BOB} bob read` };
  await clock.run(LOOK_MS);
  expect(who()).toEqual([undefined, 'bob', undefined]);
  for (const bad of [
    { kind: 'failed', reason: 'ENOENT' },
    { kind: 'read', text: '' },
  ] as const) {
    file = bad;
    await clock.run(4 * LOOK_MS);
    expect(who()).toEqual([undefined, 'bob', undefined]);
  }
  expect(log.messages('warn')).toEqual([
    'cannot reload client tokens from "tokens": cannot read the file: ENOENT; keeping the previous tokens',
    expect.stringContaining('"tokens": no tokens found'),
  ]);
  expect(tokens.holderOf(tokens.own)).toMatchObject({ may: 'write' });
});

test.each([
  ['', 'no tokens found'],
  ['\n', 'no tokens found'],
  [`${ALICE} alice all`, 'line 1: invalid permissions'],
])('fails to start if the file contains %j', async (text, why) => {
  const open = ClientTokens.open({ clientTokensFile: 'tokens', clusterSecrets: [] } as never, {
    read: async () => ({ kind: 'read', text }),
  });
  await expect(open).rejects.toMatchObject({
    code: 'BAD_CONFIG',
    message: expect.stringContaining(`--client-tokens-file "tokens": ${why}`),
  });
});

test('the hash covers tokens, permissions and scopes, but not names, comments or order', async () => {
  const a = 'a'.repeat(16);
  const b = 'b'.repeat(16);
  const hashOf = async (text: string) => {
    const read = () => Promise.resolve({ kind: 'ok', text } as const);
    return (await ClientTokens.open({ clientTokensFile: 'tokens', clusterSecrets: [] }, { read })).hash;
  };
  expect(await hashOf(`${a} x read keys=p keys=q\n${b} y read`)).toBe(
    await hashOf(`${b} v read # new\n${a} w read keys=q keys=p`),
  );
  const files = [`${a} x read`, `${b} x read`, `${a} x read,write`, `${a} x read keys=p`, `${a} x read\n${b} y read`];
  expect(new Set(await Promise.all(files.map(hashOf))).size).toBe(files.length);
});
