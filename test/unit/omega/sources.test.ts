import { describe, expect, it } from 'vitest';
import { ed25519 } from '../../../src/host/omega-io/signing.js';
import type { HttpGetAnswer, Signatures, TxtAnswer } from '../../../src/omega/ports.js';
import { RootListHolder, RootListVerifier } from '../../../src/omega/root-list.js';
import {
  dnsSource,
  fileSource,
  inlineSource,
  pointerName,
  type RootListSource,
  SourcePoller,
  urlSource,
} from '../../../src/omega/sources.js';
import { ReadableMetrics, RecordingLog } from '../../support/ports.js';
import { KEYS, MemoryFiles, signedLine } from '../../support/root-lists.js';
import { VirtualClock } from '../../support/virtual-clock.js';

const found = (...records: string[]): TxtAnswer => ({ kind: 'found', records });

function dns(answers: Readonly<Record<string, TxtAnswer>>) {
  const asked: string[] = [];
  const resolver = {
    txt: async (name: string): Promise<TxtAnswer> => {
      asked.push(name);
      return answers[name] ?? { kind: 'none' };
    },
  };
  return { asked, source: dnsSource(resolver, 'net.test') };
}

describe('DNS', () => {
  it('is queried in two steps, ignoring unrelated records', async () => {
    const { asked, source } = dns({
      '_bootstrap.net.test': found('v=spf1 -all', 'omega=Roots.Net.Test'),
      'roots.net.test': found('one', 'two'),
    });
    expect(await source.fetch()).toEqual({ kind: 'lines', lines: ['one', 'two'] });
    expect(asked).toEqual(['_bootstrap.net.test', 'roots.net.test']);
  });

  const pointer = { '_bootstrap.net.test': found('omega=r.test') };
  it.each<[string, Readonly<Record<string, TxtAnswer>>]>([
    ['NO_POINTER', {}],
    ['NO_POINTER', { '_bootstrap.net.test': found('v=spf1 -all') }],
    ['SEVERAL_POINTERS', { '_bootstrap.net.test': found('omega=a.test', 'omega=b.test') }],
    ['BAD_POINTER', { '_bootstrap.net.test': found('omega=') }],
    ['BAD_POINTER', { '_bootstrap.net.test': found('omega=a b') }],
    ['BAD_POINTER', { '_bootstrap.net.test': found('omega=::1') }],
    ['NO_RECORD', pointer],
    ['DNS_FAILED', { '_bootstrap.net.test': { kind: 'failed', reason: 'ESERVFAIL' } }],
    ['DNS_FAILED', { ...pointer, 'r.test': { kind: 'failed', reason: 'ETIMEOUT' } }],
    ['ANSWER_TOO_LONG', { ...pointer, 'r.test': found(...Array.from({ length: 17 }, String)) }],
  ])('fails with %s if the records are %j', async (code, answers) => {
    expect(await dns(answers).source.fetch()).toMatchObject({ kind: 'failed', code });
  });

  it('records are unquoted if a provider published the pasted quotes', async () => {
    const { source } = dns({ '_bootstrap.net.test': found('"omega=r.test"'), 'r.test': found('"li" "ne"') });
    expect(await source.fetch()).toEqual({ kind: 'lines', lines: ['line'] });
  });

  it('pointers that are identical count as one', async () => {
    const { source } = dns({ '_bootstrap.net.test': found('omega=r.test', 'omega=r.test'), 'r.test': found('line') });
    expect(await source.fetch()).toEqual({ kind: 'lines', lines: ['line'] });
  });
});

describe('a URL', () => {
  const at = (answer: HttpGetAnswer) => urlSource({ get: async () => answer }, 'http://h.test/l', 'http://h.test');

  it('returns the lines of its document', async () => {
    expect(await at({ kind: 'ok', text: '\n one\r\n\ntwo\n' }).fetch()).toEqual({
      kind: 'lines',
      lines: ['one', 'two'],
    });
  });

  it.each<[string, HttpGetAnswer]>([
    ['HTTP_STATUS', { kind: 'status', status: 302 }],
    ['HTTP_FAILED', { kind: 'failed', reason: 'ECONNREFUSED' }],
    ['ANSWER_TOO_LONG', { kind: 'too-long' }],
    ['ANSWER_TOO_LONG', { kind: 'ok', text: 'x\n'.repeat(17) }],
  ])('fails with %s', async (code, answer) => {
    expect(await at(answer).fetch()).toMatchObject({ kind: 'failed', code });
  });
});

describe('a file', () => {
  it('is read again on every fetch', async () => {
    const files = new MemoryFiles();
    const source = fileSource(files, '/l');
    expect(await source.fetch()).toEqual({ kind: 'failed', code: 'UNREADABLE', reason: 'ENOENT' });
    files.files.set('/l', 'line\n');
    expect(await source.fetch()).toEqual({ kind: 'lines', lines: ['line'] });
    files.files.set('/l', 'x'.repeat(65_537));
    expect(await source.fetch()).toEqual({ kind: 'failed', code: 'ANSWER_TOO_LONG' });
  });
});

it('an inline source returns its line, or an empty line if it is blank', async () => {
  expect(await inlineSource('line').fetch()).toEqual({ kind: 'lines', lines: ['line'] });
  expect(await inlineSource(' ').fetch()).toEqual({ kind: 'lines', lines: [''] });
});

const LINE = Buffer.from(signedLine({ nodes: ['a.test:8080', '[2001:db8::1]:8080'] }));

const BITS = 8 * LINE.length;

const TURNED = Array.from({ length: BITS }, (_, bit) => {
  const bytes = Buffer.from(LINE);
  const at = bit >> 3;
  bytes[at] = (bytes[at] ?? 0) ^ (1 << (bit & 7));
  return bytes;
});

/** Verifies each input only once, because most flipped lists are the same for both sources. */
const verdicts = new Map<string, boolean>();
const signatures: Signatures = {
  ...ed25519,
  verify(...input) {
    const key = input.map((bytes) => Buffer.from(bytes).toString('hex')).join();
    const verdict = verdicts.get(key) ?? ed25519.verify(...input);
    verdicts.set(key, verdict);
    return verdict;
  },
};

/**
 * Flips each bit of the line in turn, and returns the positions at which the node still accepts it. Position `BITS`
 * stands for the unmodified line.
 */
async function taken(sourceOf: (bytes: Buffer) => RootListSource): Promise<readonly number[]> {
  const clock = new VirtualClock();
  const ports = { clock, log: new RecordingLog(), metrics: new ReadableMetrics() };
  const trusted = new RootListVerifier(signatures, [KEYS.publicKey]);
  const found: number[] = [];
  for (const [bit, bytes] of [...TURNED, LINE].entries()) {
    const holder = new RootListHolder(clock);
    const poller = new SourcePoller(ports, [sourceOf(bytes)], trusted, holder);
    if ((await poller.poll()) || holder.newest !== undefined) found.push(bit);
  }
  return found;
}

describe('a list with a flipped bit', () => {
  it('is rejected from DNS, whichever bit it is', async () => {
    const pointer: TxtAnswer = { kind: 'found', records: ['omega=_roots.test'] };
    const found = await taken((bytes) => {
      // Node.js decodes a TXT record as one character per byte.
      const record: TxtAnswer = { kind: 'found', records: [bytes.toString('latin1')] };
      const txt = (name: string) => Promise.resolve(name === pointerName('test') ? pointer : record);
      return dnsSource({ txt }, 'test');
    });
    expect(found).toEqual([BITS]);
  });

  it('is rejected from a URL, whichever bit it is', async () => {
    const found = await taken((bytes) => {
      const get = () => Promise.resolve({ kind: 'ok', text: bytes.toString('utf8') } as const);
      return urlSource({ get }, 'http://a.test/', 'http://a.test/');
    });
    expect(found).toEqual([BITS]);
  });
});
