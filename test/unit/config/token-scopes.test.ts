import { describe, expect, test } from 'vitest';
import { parseClientTokens } from '../../../src/config/tokens.js';

const TOKEN = 'token-that-is-for-team';

describe('a scope in the token file', () => {
  const LINE = `${TOKEN} team read,write`;

  test.each([
    `\uFEFF${LINE} keys=a queues=b\r\n`,
    `${LINE}\tkeys=a \t queues=b  `,
    `# teams\r\n${LINE} keys=a queues=b # keys=c\r\n`,
    `${LINE.replace(',', ', ')} queues=b keys=a`,
  ])('accepts %j', (text) => {
    expect(parseClientTokens(text)).toEqual({ ...parseClientTokens(`${LINE} keys=a queues=b`), ok: true });
  });

  test.each([
    'keys=',
    'queues=',
    'keys=a keys=',
    'keys= a',
    'keys =a',
    'keys',
    'key=a',
    'queue=a',
    'Keys=a',
    'keys:a',
    'a',
    'keys=a b',
    'keys=a,b',
    'keys=a, keys=b',
    'keys="a"',
    "keys='a'",
    'keys=“a”',
    'keys=""',
    'keys=*',
    'keys=a*',
    'keys=#a',
    'keys=a#b',
    'queues=a/',
    'keys=a;queues=b',
    'keys==a',
  ])('rejects %s and names the line', (scope) => {
    const parsed = parseClientTokens(`# teams\n${LINE} ${scope}\n`);
    expect(parsed).toMatchObject({ ok: false, detail: expect.stringMatching(/^line 2: /) });
    expect(JSON.stringify(parsed)).not.toContain(TOKEN);
  });

  test('rejects a scope that wrapped onto the next line', () => {
    expect(parseClientTokens(`${LINE}\n  keys=a\n`).ok).toBe(false);
  });
});
