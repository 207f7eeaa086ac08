import { describe, expect, test } from 'vitest';
import { printConfig, printConfigJson } from '../../../src/config/resolve.js';
import { configOf, type GivenInput, problemsOf, resolve } from './input.js';

const files = { '/s': 'hunter2\n', '/two': 'hunter2\n\n', '/crlf': 'hunter2\r\n', '/empty': '', '/newline': '\n' };

describe('the cluster secret', () => {
  test.each([
    ['/s', 'hunter2'],
    ['/two', 'hunter2\n'],
    ['/crlf', 'hunter2'],
  ])('loses only one trailing newline when read from %s', (path, secret) => {
    expect(configOf({ env: { REPRAM_CLUSTER_SECRET_FILE: path }, files }).clusterSecrets).toEqual([secret]);
  });

  test('is read from a file named by a flag or the configuration file, and records its origin', () => {
    const flag = resolve({
      flags: { 'cluster-secret-file': '/s' },
      env: { REPRAM_CLUSTER_SECRET_FILE: '/gone' },
      files,
    });
    expect(flag).toMatchObject({
      ok: true,
      config: { clusterSecrets: ['hunter2'] },
      origins: { clusterSecret: { name: '--cluster-secret-file' } },
    });
    const toml = { ...files, 'f.toml': 'cluster_secret_file = "/s"' };
    expect(configOf({ flags: { config: 'f.toml' }, files: toml }).clusterSecrets).toEqual(['hunter2']);
    const both = { flags: { config: 'f.toml' }, env: { REPRAM_CLUSTER_SECRET: 'of the variable' }, files: toml };
    expect(configOf(both).clusterSecrets).toEqual(['of the variable']);
  });

  const refused: readonly (readonly [string, GivenInput, string])[] = [
    ['an empty file name', { env: { REPRAM_CLUSTER_SECRET_FILE: '' } }, 'REPRAM_CLUSTER_SECRET_FILE'],
    ['an empty file', { env: { REPRAM_CLUSTER_SECRET_FILE: '/empty' } }, '"/empty" is empty'],
    ['a file with only a newline', { env: { REPRAM_CLUSTER_SECRET_FILE: '/newline' } }, '"/newline" is empty'],
    ['a missing file', { env: { REPRAM_CLUSTER_SECRET_FILE: '/gone' } }, 'cannot read "/gone"'],
    [
      'both a variable and a file',
      { env: { REPRAM_CLUSTER_SECRET: 'hunter2', REPRAM_CLUSTER_SECRET_FILE: '/s' } },
      'both set the cluster secret',
    ],
    [
      'both a variable and a file flag',
      { env: { REPRAM_CLUSTER_SECRET: 'hunter2' }, flags: { 'cluster-secret-file': '/s' } },
      'both set',
    ],
    ['a flag', { flags: { 'cluster-secret': 'hunter2' } }, 'other users can see them in the process list'],
    ['a flag without a value', { flags: { 'cluster-secret': true } }, 'REPRAM_CLUSTER_SECRET_FILE'],
    ['a key in the configuration file', { flags: { config: 'f.toml' } }, 'cluster_secret_file'],
  ];

  test.each(refused)('rejects %s without revealing the secret', (_, input, message) => {
    const problems = problemsOf({ files: { ...files, 'f.toml': 'cluster_secret = "hunter2"' }, ...input });
    expect(problems).toHaveLength(1);
    expect(problems[0]).toContain(message);
    expect(problems[0]).not.toContain('hunter2');
  });

  test.each(['', ' ', '\r'])('must not be %j in its variable, unless a file is set', (blank) => {
    expect(problemsOf({ env: { REPRAM_CLUSTER_SECRET: blank } })).toEqual([
      expect.stringContaining('REPRAM_CLUSTER_SECRET is empty'),
    ]);
    const both = resolve({ env: { REPRAM_CLUSTER_SECRET: blank, REPRAM_CLUSTER_SECRET_FILE: '/s' }, files });
    expect(both).toMatchObject({ ok: true, config: { clusterSecrets: ['hunter2'] }, warnings: [] });
  });

  test.each([
    ['hunter2\n', 'whitespace or a newline'],
    ['hunter2 ', 'starts or ends with whitespace'],
    ['"hunter2"', 'quotes'],
    ['\u201chunter2\u201d', 'quotes'],
    ['# for production\nhunter2', 'a # comment'],
    ['# hunter2', 'a # comment'],
    ['hunter2 # prod', 'a # comment'],
    ['REPRAM_CLUSTER_SECRET=hunter2', 'a prefix like NAME='],
    ['export SECRET="hunter2"', 'a prefix like NAME='],
    ['cluster-secret: hunter2', 'a prefix like NAME='],
    ['# hunter\nSECRET=hunter2', 'a prefix like NAME='],
    ['hunter2\nhunter2', 'a line break'],
    ['hunter\u200b2', 'an invisible character'],
    ['hunter\u00a02', 'other than a plain space'],
    ['$(SECRET)', 'an unexpanded variable'],
    ['hunter\uFFFD', 'UTF-8'],
  ])('keeps %j unchanged to match other nodes, and warns without revealing it', (secret, why) => {
    const places: readonly GivenInput[] = [
      { env: { REPRAM_CLUSTER_SECRET: secret } },
      { env: { REPRAM_CLUSTER_SECRET_FILE: '/pasted' }, files: { '/pasted': `${secret}\n` } },
      { env: { REPRAM_CLUSTER_SECRET: 'first', REPRAM_ALSO_ACCEPT_SECRET: secret } },
    ];
    for (const place of places) {
      const result = resolve(place);
      expect(result.ok && result.config.clusterSecrets.at(-1)).toBe(secret);
      expect(result.warnings).toEqual([expect.stringContaining(why)]);
      expect(result.warnings.join()).not.toMatch(/hunter|SECRET\)|prod/);
    }
  });

  test('keeps a carriage return from an env file, with a warning', () => {
    const result = resolve({ env: { REPRAM_CLUSTER_SECRET: 'hunter2\r' } });
    expect(result).toMatchObject({ ok: true, config: { clusterSecrets: ['hunter2\r'] } });
    expect(result.warnings).toEqual([expect.stringContaining('whitespace or a newline')]);
  });

  test.each([
    'correct horse battery staple',
    '#hunter2#',
    'a:b=c',
    'd2VsbCBkb25lLCB5b3UgaGF2ZSBkZWNvZGVkIGl0IQ==',
    '3f9c0a7be21d4f66a0c5d8e91b7a4c02',
    'geheim für 👩‍💻',
  ])('accepts %j without a warning', (secret) => {
    expect(resolve({ env: { REPRAM_CLUSTER_SECRET: secret } })).toMatchObject({ ok: true, warnings: [] });
  });

  test('is redacted in the printed configuration', () => {
    const result = resolve({ env: { REPRAM_CLUSTER_SECRET: 'hunter2' } });
    if (!result.ok) throw new Error('must resolve');
    const printed =
      JSON.stringify(printConfig(result.config, result.origins)) + printConfigJson(result.config, result.origins);
    expect(printed).not.toContain('hunter2');
    expect(JSON.parse(printConfigJson(result.config, result.origins)).cluster_secret).toEqual({
      value: '(secret)',
      source: 'REPRAM_CLUSTER_SECRET',
    });
  });
});

describe('additional secrets', () => {
  const rotation = { ...files, '/new': 'n,e\nw\n', '/third': 'third', '/same': 'hunter2' };
  const first = { REPRAM_CLUSTER_SECRET: 'hunter2' };

  test('follow the signing secret: the variable first, then the files in order', () => {
    const input = {
      env: { ...first, REPRAM_ALSO_ACCEPT_SECRET: 'a, b\n' },
      flags: { 'also-accept-secret-file': '/new,/third' },
      files: rotation,
    };
    expect(configOf(input).clusterSecrets).toEqual(['hunter2', 'a, b\n', 'n,e\nw', 'third']);
  });

  test('can be listed as files in the configuration file', () => {
    const toml = 'cluster_secret_file = "/s"\nalso_accept_secret_file = ["/new", "/third"]';
    const config = configOf({ flags: { config: 'f.toml' }, files: { ...rotation, 'f.toml': toml } });
    expect(config.clusterSecrets).toEqual(['hunter2', 'n,e\nw', 'third']);
  });

  test('are printed only as placeholders, with their sources', () => {
    const result = resolve({
      env: { ...first, REPRAM_ALSO_ACCEPT_SECRET: 'geheim' },
      flags: { 'also-accept-secret-file': '/new' },
      files: rotation,
    });
    if (!result.ok) throw new Error('must resolve');
    const json = printConfigJson(result.config, result.origins);
    expect(JSON.parse(json)).toMatchObject({
      cluster_secret: { value: '(secret)', source: 'REPRAM_CLUSTER_SECRET' },
      also_accept_secret: {
        value: '(secret),(secret)',
        source: 'REPRAM_ALSO_ACCEPT_SECRET, --also-accept-secret-file',
      },
    });
    expect(json + JSON.stringify(printConfig(result.config, result.origins))).not.toMatch(/hunter2|geheim|n,e/);
  });

  const refused: readonly (readonly [string, GivenInput, string])[] = [
    [
      'an empty variable',
      { env: { ...first, REPRAM_ALSO_ACCEPT_SECRET: '' } },
      'REPRAM_ALSO_ACCEPT_SECRET: invalid value (not shown)',
    ],
    [
      'an empty list of files',
      { env: { ...first, REPRAM_ALSO_ACCEPT_SECRET_FILE: ' , ' } },
      'REPRAM_ALSO_ACCEPT_SECRET_FILE',
    ],
    ['an empty file', { env: first, flags: { 'also-accept-secret-file': '/empty' } }, '"/empty" is empty'],
    ['a missing file', { env: first, flags: { 'also-accept-secret-file': '/gone' } }, 'cannot read "/gone"'],
    [
      'a copy of the signing secret',
      { env: first, flags: { 'also-accept-secret-file': '/same' } },
      'REPRAM_CLUSTER_SECRET and --also-accept-secret-file ("/same") contain the same secret',
    ],
    [
      'a file listed twice',
      { env: first, flags: { 'also-accept-secret-file': '/third,/third' } },
      'contain the same secret',
    ],
    [
      'a missing signing secret',
      { env: { REPRAM_ALSO_ACCEPT_SECRET: 'hunter2' } },
      'requires a cluster secret to sign with',
    ],
    ['a flag', { env: first, flags: { 'also-accept-secret': 'hunter2' } }, 'use REPRAM_ALSO_ACCEPT_SECRET, '],
    ['a key in the configuration file', { env: first, flags: { config: 'f.toml' } }, 'also_accept_secret_file'],
  ];

  test.each(refused)('reject %s without revealing a secret', (_, input, message) => {
    const problems = problemsOf({ files: { ...rotation, 'f.toml': 'also_accept_secret = "hunter2"' }, ...input });
    expect(problems).toHaveLength(1);
    expect(problems[0]).toContain(message);
    expect(problems[0]).not.toMatch(/hunter2|third(?!")/);
  });

  test('are limited to eight, including the signing secret', () => {
    const paths = Array.from({ length: 8 }, (_, i) => `/${i}`);
    const many = Object.fromEntries(paths.map((path) => [path, `secret of ${path}`]));
    const given = (count: number) => {
      return { env: first, flags: { 'also-accept-secret-file': paths.slice(0, count).join() }, files: many };
    };
    expect(configOf(given(7)).clusterSecrets).toHaveLength(8);
    expect(problemsOf(given(8))).toEqual([
      'too many secrets (9 from REPRAM_CLUSTER_SECRET, --also-accept-secret-file); the limit is 8',
    ]);
  });
});

describe('the admin token', () => {
  const TOKEN = 'hunter2-hunter2-hunter2';
  const tokens = {
    ...{
      '/t': `${TOKEN}\r\n`,
      '/short': 'hunter2\n',
      '/commented': `# ops\n${TOKEN}\n`,
      '/words': 'hunter2 hunter2 hunter2',
    },
    ...{ 'f.toml': `admin_token = "${TOKEN}"`, 'named.toml': 'admin_token_file = "/t"' },
  };

  test('is read from a variable or a file, and trimmed', () => {
    const places: readonly GivenInput[] = [
      { env: { REPRAM_ADMIN_TOKEN: ` ${TOKEN}\r` } },
      { env: { REPRAM_ADMIN_TOKEN_FILE: '/t' } },
      { flags: { 'admin-token-file': '/t' } },
      { flags: { config: 'named.toml' } },
    ];
    for (const place of places) expect(configOf({ files: tokens, ...place }).adminToken).toBe(TOKEN);
    expect(problemsOf({ env: { REPRAM_ADMIN_TOKEN: ' ' } })).toEqual([expect.stringContaining('is empty')]);
  });

  test.each<[GivenInput, string]>([
    [{ env: { REPRAM_ADMIN_TOKEN: 'hunter2-hunter2' } }, 'too short (length 15); expected 16 to 1024'],
    [{ env: { REPRAM_ADMIN_TOKEN: 'hunter2'.padEnd(1025, 'x') } }, 'expected 16 to 1024'],
    [
      { env: { REPRAM_ADMIN_TOKEN: `"${TOKEN}"` } },
      'REPRAM_ADMIN_TOKEN: invalid value (not shown): it is wrapped in quotes',
    ],
    [{ env: { REPRAM_ADMIN_TOKEN_FILE: '/commented' } }, 'invalid token in "/commented": it contains a # comment'],
    [{ env: { REPRAM_ADMIN_TOKEN_FILE: '/short' } }, 'too short (length 7); expected 16'],
    [{ env: { REPRAM_ADMIN_TOKEN_FILE: '/words' } }, 'invalid token in "/words"'],
    [{ env: { REPRAM_ADMIN_TOKEN_FILE: '' } }, 'REPRAM_ADMIN_TOKEN_FILE'],
    [{ flags: { 'admin-token-file': '/gone' } }, '--admin-token-file: cannot read "/gone"'],
    [{ env: { REPRAM_ADMIN_TOKEN: TOKEN }, flags: { 'admin-token-file': '/t' } }, 'both set the admin token'],
    [{ flags: { 'admin-token': TOKEN } }, 'use REPRAM_ADMIN_TOKEN, REPRAM_ADMIN_TOKEN_FILE or --admin-token-file'],
    [{ flags: { config: 'f.toml' } }, 'put the secret in a separate file and set admin_token_file'],
  ])('is rejected without being revealed: %#', (input, message) => {
    const problems = problemsOf({ files: tokens, ...input });
    expect(problems).toEqual([expect.stringContaining(message)]);
    expect(problems.join()).not.toContain('hunter2');
  });

  test('is redacted in the printed configuration, which shows its source', () => {
    const result = resolve({ env: { REPRAM_ADMIN_TOKEN_FILE: '/t' }, files: tokens });
    if (!result.ok) throw new Error('must resolve');
    const json = printConfigJson(result.config, result.origins);
    expect(JSON.parse(json).admin_token).toEqual({ value: '(secret)', source: 'REPRAM_ADMIN_TOKEN_FILE' });
    expect(json + JSON.stringify(printConfig(result.config, result.origins))).not.toContain('hunter2');
  });
});
