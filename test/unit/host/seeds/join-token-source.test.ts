import { beforeEach, describe, expect, test } from 'vitest';
import { JoinTokenSource, tokenPlaceOf } from '../../../../src/host/seeds/join-token-source.js';
import type { FileRead } from '../../../../src/omega/ports.js';
import { RETRY_MS, Reloads } from '../../../../src/runtime/reloads.js';
import { joinTokensOf, tokenOf } from '../../../support/join-tokens.js';
import { RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const HOUR_MS = 3_600_000;

let clock: VirtualClock;
let log: RecordingLog;
let reloads: Reloads;
let content: FileRead;
let joiner: { token: string | undefined };
let file: JoinTokenSource;
let changes: number;

const textFile = (text: string): FileRead => ({ kind: 'read', text });

beforeEach(() => {
  clock = new VirtualClock();
  log = new RecordingLog();
  reloads = new Reloads(clock);
  joiner = { token: undefined };
  changes = 0;
  file = sourceOf({ joinTokenFile: 'token.txt' });
  file.subscribe(() => void changes++);
});

function sourceOf(config: { readonly joinToken?: string; readonly joinTokenFile?: string }): JoinTokenSource {
  const place = tokenPlaceOf(config, { read: () => Promise.resolve(content) });
  if (place === undefined) throw new Error('no token is configured');
  return new JoinTokenSource({ log, reloads }, place);
}

function start(first: FileRead, isOnlyWay = true): void {
  file.start({ tokens: joinTokensOf(clock), joiner }, first, isOnlyWay);
}

test('presents the token, and uses its members as seeds', () => {
  const token = tokenOf(joinTokensOf(clock));
  start(textFile(`${token}\r\n`));
  expect([file.seeds(), joiner.token]).toEqual([[{ host: 'a.test', port: 8080 }], token]);
});

test.each([
  ['is gone', { kind: 'failed', reason: 'ENOENT' } as const, 'info'],
  ['is empty', textFile(''), 'info'],
  ['is invalid', textFile('hunter2'), 'warn'],
] as const)('a node that has joined starts if its token %s, and says so once', async (_, read, level) => {
  content = read;
  file.start({ tokens: joinTokensOf(clock), joiner, hasJoined: () => true }, read, true);
  await file.refresh();
  await file.refresh();
  expect([joiner.token, reloads.rejected]).toEqual([undefined, []]);
  expect(log.messages(level)).toEqual([expect.stringContaining('this node has already joined')]);
});

describe('the start fails', () => {
  test.each([
    ['cannot be read', (): FileRead => ({ kind: 'failed', reason: 'ENOENT' }), 'cannot read the file: ENOENT'],
    ['is empty', () => textFile('\n'), 'the join token is malformed or incomplete'],
    ['contains something else', () => textFile('hunter2'), 'the join token is malformed or incomplete'],
    [
      'contains a token for another cluster',
      () => textFile(tokenOf(joinTokensOf(clock, { secrets: ['x'] }))),
      'secret',
    ],
  ])('if the file %s, without quoting its content', (_, first, reason) => {
    const read = first();
    expect(() => start(read)).toThrow(expect.objectContaining({ code: 'BAD_CONFIG' }));
    expect(() => start(read)).toThrow(reason);
    if (read.kind === 'read' && read.text.trim() !== '') expect(() => start(read)).not.toThrow(read.text.trim());
  });
});

test.each([
  ['and its seeds if the node has no others', true, [{ host: 'a.test', port: 8080 }]],
  ['but not its seeds if the node has others', false, []],
])("tries a token that has expired by this machine's clock, %s", async (_, isOnlyWay, seeds) => {
  const token = tokenOf(joinTokensOf(clock), { ttlMs: 0 });
  content = textFile(token);
  start(content, isOnlyWay);
  await file.refresh();
  expect([joiner.token, file.seeds()]).toEqual([token, seeds]);
  expect(log.messages('warn')).toEqual([expect.stringContaining('the join token has expired')]);
  expect(() => start(textFile('hunter2'), isOnlyWay)).toThrow('the join token is malformed');
});

test('checks a token from a variable like one from a file, and names the variable', async () => {
  const tokens = joinTokensOf(clock);
  const joinToken = tokenOf(tokens, { ttlMs: 0 });
  const place = tokenPlaceOf({ joinToken }, { read: () => Promise.reject(new Error('unexpected file read')) });
  const read = (await place?.read()) ?? { kind: 'failed', reason: '' };
  const source = sourceOf({ joinToken });
  source.start({ tokens, joiner }, read, false);
  expect(log.messages('warn')).toEqual([expect.stringContaining('REPRAM_JOIN_TOKEN: the join token has expired')]);
});

test('picks up a new token from the file, and keeps the old one with one warning if it is invalid', async () => {
  const tokens = joinTokensOf(clock);
  const first = tokenOf(tokens);
  const second = tokenOf(tokens, { ttlMs: 2 * HOUR_MS });
  start(textFile(first));
  content = textFile('hunter2');
  await file.refresh();
  await file.refresh();
  expect([joiner.token, changes, log.messages('warn').length]).toEqual([first, 0, 1]);
  content = textFile(second);
  await file.refresh();
  await file.refresh();
  expect([joiner.token, changes]).toEqual([second, 1]);
  expect(JSON.stringify(log.lines)).not.toContain('hunter2');
  file.stop();
  content = textFile(first);
  await file.refresh();
  expect(joiner.token).toBe(second);
});

test('reports a rejected file until it is fixed, even if the node no longer searches', async () => {
  const valid = textFile(tokenOf(joinTokensOf(clock)));
  start(valid);
  content = textFile('hunter2');
  await file.refresh();
  await clock.run(RETRY_MS);
  expect(reloads.rejected).toEqual([{ file: 'join_token', reason: 'the join token is malformed or incomplete' }]);
  content = valid;
  await clock.run(RETRY_MS);
  expect([reloads.rejected, clock.pendingTimers]).toEqual([[], 0]);
});
