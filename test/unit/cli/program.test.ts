import { describe, expect, onTestFinished, test } from 'vitest';
import { COMMON_NODE_FLAGS } from '../../../src/cli/help/help.js';
import { OPTIONS, SETTING_NAMES } from '../../../src/config/options.js';
import { flagOf, variableOf } from '../../../src/config/value-types.js';
import { VERSION } from '../../../src/runtime/version.js';
import { COMMANDS, run } from './harness.js';

describe('a usage error exits with 2 and writes only to stderr', () => {
  test.each([
    [['statsu'], 'unknown command "statsu"; did you mean status?'],
    [['help', 'nodes', 'mr'], 'unknown command "nodes mr"; expected one of ls, show, rm'],
    [['start', 'now'], 'unknown command "now"'],
    [['help', 'statsu'], 'unknown command "statsu"; did you mean status?'],
    [['--http-port', '1', 'status'], 'the command "status" must come before any flags'],
    [['\u001b[2J'], 'unknown command "\\x1b[2J"'],
    [['--htp-port', '1'], 'Did you mean --http-port?'],
    [['start', '--heal-afterr', '1'], 'Did you mean --heal-after?'],
    [['start', '--all'], "unknown option '--all'"],
    [['--http-port'], 'argument missing'],
    [['get'], "missing required argument 'key'"],
    [['get', 'a', 'b'], 'too many arguments'],
    [['get', ''], 'key must be a non-empty string'],
    [['get', 'k'.repeat(1025)], 'key must be 1 to 1024 bytes'],
    [['get', '\ud800'], 'key must be valid Unicode'],
    [['get', 'k', '--url', 'ftp://h'], 'invalid URL "ftp://h"; expected http://host:port'],
    [['get', 'k', '--url', 'h:99999'], 'expected http://host:port'],
    [['get', 'k', '--url', 'http://user:pw@h'], 'expected http://host:port'],
    [['get', 'k', '--timeout', 'soon'], 'Expected a duration'],
    [['get', 'k', '--timeout', '0'], 'Expected a duration'],
    [['put', 'k', 'v', '--ttl', '1w'], 'Expected a positive duration'],
    [['put', 'k', 'v', '--ttl', '0'], 'Expected a positive duration'],
    [['put', 'k', 'v', '--ttl', '2147483648'], 'Expected a positive duration'],
    [['put', 'k', 'v', '--file', 'f'], 'not both'],
    [['put', 'k'], 'missing value: pass it as an argument, use --file FILE, or use -'],
    [['ls', '--limit', '0'], 'Expected an integer from 1 to 100000'],
    [['ls', '--limit', 'all'], 'Expected an integer from 1 to 100000'],
    [['watch', '--kinds', 'joined,evictd'], 'did you mean evicted?'],
    [['watch', '--kinds', ''], 'Expected one or more of joined, returned,'],
    [['completion'], "missing required argument 'shell'"],
    [['completion', 'tcsh'], 'Allowed choices are bash, zsh, fish'],
  ])('%j', async (args, message) => {
    const ran = await run({}, ...args);
    expect(ran).toMatchObject({ code: 2, stdout: '', calls: [] });
    expect(ran.stderr).toContain(message);
    expect(ran.stderr).toMatch(/^repram-node: /);
  });

  test('names REPRAM_URL if its value is invalid', async () => {
    const ran = await run({ env: { REPRAM_URL: 'nonsense:port' } }, 'status');
    expect(ran).toMatchObject({ code: 2, stderr: expect.stringContaining('REPRAM_URL: invalid URL "nonsense:port"') });
  });
});

describe('help', () => {
  test.each([[[]], [['status']], [['claim']], [['nodes', 'rm']], [['tasks', 'ls']]])(
    'on %j equals --help, and exits with 0',
    async (topic) => {
      // The program presets an exit code in case its event loop runs empty.
      const { exitCode } = process;
      onTestFinished(() => {
        process.exitCode = exitCode;
      });
      process.exitCode = 13;
      const { stdout } = await run({}, ...topic, '--help');
      expect(await run({}, 'help', ...topic)).toMatchObject({ code: 0, stdout, stderr: '' });
    },
  );

  test('on a subcommand has only its own examples, and is completed', async () => {
    const { stdout } = await run({}, 'help', 'nodes', 'rm');
    expect(stdout).toContain('repram-node nodes rm --dead');
    expect(stdout).not.toContain('nodes ls');
    expect((await run({}, 'completion', 'bash', 'repram-node help nodes r')).stdout).toBe('rm\n');
  });

  test.each(['start --help', 'help start', '--http-port 1 --help', '--http-port=1 -h'])(
    '%s lists only the common node flags, and says how to get the rest',
    async (line) => {
      const { code, stdout, stderr } = await run({}, ...line.split(' '));
      expect([code, stderr]).toEqual([0, '']);
      expect(stdout.match(/(?<=^ {2})--[a-z-]+/gm)).toEqual(COMMON_NODE_FLAGS);
      expect(stdout).toMatch(/Examples:.*repram-node start --help --all/s);
    },
  );

  test.each(['start --help --all', 'start --all -h', 'help start --all', 'help --all start', '--http-port 1 -h --all'])(
    '%s lists every node flag with its variable',
    async (line) => {
      const { code, stdout, stderr } = await run({}, ...line.split(' '));
      expect([code, stderr]).toEqual([0, '']);
      const words = stdout.replace(/\s+/g, ' ');
      for (const name of SETTING_NAMES) {
        const option = OPTIONS[name];
        if (option.isSecret) expect(words).not.toContain(`${flagOf(option)} `);
        else expect(words).toContain(`${flagOf(option)} `);
        if (!option.isSecret) expect(words).toContain(`[${variableOf(option)};`);
      }
    },
  );

  test('on "migrate start" is not mistaken for the help on "start"', async () => {
    expect((await run({}, 'help', 'migrate', 'start')).stdout).toContain('--dry-run  ');
  });

  test('--help is a short list of the commands that points to the node options', async () => {
    const { stdout } = await run({}, '--help');
    expect(stdout.split('\n').length).toBeLessThan(65);
    expect(stdout).toMatch(/Examples:.*Run a node:.*Options:.*repram-node start --help/s);
    for (const command of COMMANDS) expect(stdout).toMatch(new RegExp(`^ {2}${command}\\b`, 'm'));
  });

  test.each(COMMANDS)('for %s includes examples', async (command) => {
    const { code, stdout } = await run({}, command, '--help');
    expect(code).toBe(0);
    expect(stdout).toContain(`Examples:`);
    expect(stdout).toContain(`repram-node ${command}`);
  });

  test('--version prints only the package version', async () => {
    expect(await run({}, '--version')).toMatchObject({ code: 0, stdout: `${VERSION}\n`, stderr: '' });
    expect(VERSION).toMatch(/^\d+\.\d+\.\d+/);
  });
});
