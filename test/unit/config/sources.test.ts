import { describe, expect, test } from 'vitest';
import { configOf, problemsOf, resolve } from './input.js';

describe('environment', () => {
  /** The variables that Kubernetes sets for a single-port Service with this name. */
  function service(name: string): Record<string, string> {
    const prefix = name.toUpperCase().replaceAll('-', '_');
    const url = 'tcp://10.43.0.9:8080';
    return {
      [`${prefix}_SERVICE_HOST`]: '10.43.0.9',
      [`${prefix}_SERVICE_PORT`]: '8080',
      [`${prefix}_SERVICE_PORT_HTTP`]: '8080',
      [`${prefix}_PORT`]: url,
      [`${prefix}_PORT_8080_TCP`]: url,
      [`${prefix}_PORT_8080_TCP_PROTO`]: 'tcp',
      [`${prefix}_PORT_8080_TCP_PORT`]: '8080',
      [`${prefix}_PORT_8080_TCP_ADDR`]: '10.43.0.9',
    };
  }

  describe('variables that Kubernetes sets for a Service', () => {
    test.each([
      ['repram', 'ignoring REPRAM_SERVICE_HOST and 7 more'],
      ['repram-http', 'ignoring REPRAM_HTTP_PORT and 7 more'],
      ['repram-gossip', 'ignoring REPRAM_GOSSIP_PORT and 7 more'],
      ['repram-seed-1', 'ignoring REPRAM_SEED_1_SERVICE_HOST and 7 more'],
    ])('named %s are ignored with a single warning', (name, line) => {
      const result = resolve({ env: service(name) });
      expect(result).toMatchObject({ ok: true, config: { httpPort: 8080, gossipPort: 9090 } });
      expect(result.warnings).toEqual([expect.stringContaining(line)]);
    });

    test('do not override the file', () => {
      const env = service('repram-http');
      expect(configOf({ env, flags: { config: 'f' }, files: { f: 'http_port = 1' } }).httpPort).toBe(1);
    });
  });

  describe('quotes and line endings from env files', () => {
    test('are stripped', () => {
      const env = {
        REPRAM_ENCLAVE: '"blue team"',
        REPRAM_NODE_ID: 'n1\r',
        REPRAM_HTTP_PORT: "'8081'\r",
        REPRAM_PEERS: '"a:80,b:80,"',
        REPRAM_CACHE_DIR: '/cache ',
        REPRAM_ADDRESS: '""',
      };
      expect(configOf({ env })).toMatchObject({
        ...{ enclave: 'blue team', nodeId: 'n1', httpPort: 8081, cacheDir: '/cache', address: 'localhost' },
        peers: [{ port: 80 }, { port: 80 }],
      });
    });

    test('cause a warning if upstream nodes would read a name differently', () => {
      const env = { REPRAM_ENCLAVE: '"default"', REPRAM_NODE_ID: 'n1 # the first', REPRAM_HTTP_PORT: '"80"' };
      expect(resolve({ env }).warnings).toEqual([
        expect.stringContaining('REPRAM_NODE_ID: the text after #'),
        expect.stringContaining('REPRAM_ENCLAVE: ignoring the quotes'),
      ]);
    });

    test('are kept in a flag, which the shell has already unquoted', () => {
      expect(configOf({ flags: { enclave: '"blue"' } }).enclave).toBe('"blue"');
    });
  });

  describe('whitespace', () => {
    const places = (key: string, value: string) => [
      { env: { [`REPRAM_${key.toUpperCase()}`]: value } },
      { flags: { [key.replaceAll('_', '-')]: value } },
      { flags: { config: 'f' }, files: { f: `${key} = ${JSON.stringify(value)}` } },
    ];

    test('around a value is trimmed, whatever the source', () => {
      for (const place of places('enclave', ' orders\u00a0')) expect(configOf(place).enclave).toBe('orders');
      for (const place of places('cluster', 'prod ')) expect(configOf(place).cluster).toBe('prod');
      for (const place of places('cache_dir', '/cache ')) expect(configOf(place).cacheDir).toBe('/cache');
      for (const place of places('node_id', ' ')) expect(resolve(place)).not.toMatchObject({ config: { nodeId: ' ' } });
    });

    test('around a name causes a warning if upstream nodes would keep it', () => {
      const told = expect.stringMatching(/^(--enclave|f:enclave): ignoring whitespace around the name/);
      expect(places('enclave', 'orders ').map((place) => resolve(place).warnings)).toEqual([[], [told], [told]]);
    });

    test('that is invisible inside a name causes a warning, because it would separate nodes', () => {
      for (const place of places('enclave', 'ord\u200bers')) {
        expect(resolve(place)).toMatchObject({
          ok: true,
          config: { enclave: 'ord\u200bers' },
          warnings: [expect.stringContaining('an invisible character')],
        });
      }
    });
  });

  test('rejects an unexpanded variable reference, and mentions Kubernetes', () => {
    expect(problemsOf({ env: { REPRAM_NODE_ID: '$(POD_NAME)' } })).toEqual([
      expect.stringMatching(
        /^REPRAM_NODE_ID: invalid value "\$\(POD_NAME\)": it contains an unexpanded variable.*Kubernetes/,
      ),
    ]);
  });
});

describe('file', () => {
  const withFile = (toml: string) => ({ flags: { config: 'r.toml' }, files: { 'r.toml': toml } });

  describe('a configuration file', () => {
    test('accepts numbers, booleans, durations and lists as native TOML types', () => {
      const toml = `
      http_port = 8_081
      trust_proxy = true
      write_timeout = 2.5
      drain_timeout = "1m"
      rate_limit = 0.5
      peers = ["a:80", "[::1]:81"]
      node_id = "é"
    `;
      expect(configOf(withFile(toml))).toMatchObject({
        httpPort: 8081,
        trustProxy: true,
        writeTimeoutMs: 2500,
        drainTimeoutMs: 60_000,
        rateLimit: 0.5,
        peers: [
          { host: 'a', port: 80 },
          { host: '::1', port: 81 },
        ],
        nodeId: 'é',
      });
    });

    test('reports a bad value with its file and key', () => {
      expect(problemsOf(withFile('http_port = 70000'))).toEqual([
        'r.toml:http_port: invalid value "70000"; expected a port from 0 to 65535 (flag --http-port, variable REPRAM_HTTP_PORT, config key http_port)',
      ]);
    });

    test.each([
      ['htp_port = 1', 'r.toml: unknown key "htp_port"; did you mean http_port?'],
      ['http-port = 1', 'r.toml: unknown key "http-port"; did you mean http_port?'],
      ['port = 1', 'r.toml: unknown key "port"; did you mean http_port or gossip_port?'],
      ['[http_port]\na = 1', 'r.toml: http_port must be a string, number, boolean or list of strings'],
      ['peers = [1]', 'r.toml: peers must be a string, number, boolean or list of strings'],
      ['node_id = 2026-01-01', 'r.toml: node_id must be a string, number, boolean or list of strings'],
      ['__proto__ = 1', 'r.toml: unknown key "__proto__"'],
      ['"toString" = 1', 'r.toml: unknown key "toString"'],
      ['"\\u001b[2J" = 1', 'r.toml: unknown key "\\x1b[2J"'],
    ])('rejects %j', (toml, problem) => {
      expect(problemsOf(withFile(toml))).toEqual([problem]);
    });

    test.each(['http_port = ', '= 1', '\u0000', 'a = 1\na = 2', 'http_port = 99999999999999999999'])(
      'reports the line and column of invalid TOML: %j',
      (toml) => {
        const problems = problemsOf(withFile(toml));
        expect(problems).toHaveLength(1);
        expect(problems[0]).toMatch(/^r\.toml:\d+:\d+: /);
        expect(problems[0]).not.toContain('\n');
      },
    );

    test.each([
      [
        'enclave = “blue”',
        'r.toml:1:11: Invalid TOML document: invalid value; the line contains U+201C, which only looks like a plain quote',
      ],
      ['a = 1\nb\u00a0= 1', /:2:2: .*; the line contains U\+00A0, which only looks like a plain space$/],
      ['cache_dir = "C:\\repram"', /control character \(in TOML, use single quotes to keep .* literal\)/],
    ])('explains typographic characters or Windows backslashes in %j', (toml, problem) => {
      expect(problemsOf(withFile(toml))).toEqual([
        typeof problem === 'string' ? problem : expect.stringMatching(problem),
      ]);
    });

    test('is named in the error if it cannot be read', () => {
      expect(problemsOf({ flags: { config: '/gone' } })).toEqual([
        `cannot read config file "/gone": ENOENT: no such file or directory, open '/gone'`,
      ]);
    });
  });
});
