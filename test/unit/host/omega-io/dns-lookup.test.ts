import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { type Answer, decode, encode, type Packet, TRUNCATED_RESPONSE } from 'dns-packet';
import { expect, it, onTestFinished } from 'vitest';
import { lookUp, SRV, TXT } from '../../../../src/host/omega-io/dns-lookup.js';
import { Zone } from '../../../../src/host/omega-io/dns-publisher.js';
import { dnsResolver } from '../../../../src/host/omega-io/list-sources.js';
import { SeedDomains } from '../../../../src/host/seeds/seed-domains.js';
import { TRUNCATED } from '../../../../src/omega/ports.js';
import { dnsSource } from '../../../../src/omega/sources.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

/** Starts a DNS server without TCP, and returns its port. */
async function serve(answer: (query: Buffer) => readonly Buffer[]): Promise<number> {
  const udp = createSocket('udp4');
  udp.on('message', (query, from) => {
    for (const bytes of answer(query)) udp.send(bytes, from.port, from.address);
  });
  await once(udp.bind(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void udp.close());
  return udp.address().port;
}

/** A server that truncates plain answers, and sends the given packets in response to EDNS. */
async function withEdns(...responses: readonly (Packet | Buffer)[]) {
  const port = await serve((bytes) => {
    const { id = 0, questions = [], additionals = [] } = decode(bytes);
    const packets = additionals.length > 0 ? responses : [{ flags: TRUNCATED_RESPONSE }];
    return packets.map((parts) =>
      Buffer.isBuffer(parts) ? parts : encode({ type: 'response', id, questions, ...parts }),
    );
  });
  return { servers: [`127.0.0.1:${port}`], tryMs: 1000 };
}

it.each([
  [600, { kind: 'lines', lines: ['x'.repeat(600)] }],
  [1100, { kind: 'lines', lines: ['x'.repeat(1100)] }],
  [1300, { kind: 'failed', code: 'DNS_TRUNCATED' }],
])('fetches a root list of %i bytes without TCP, or names the cause', async (bytes, expected) => {
  const zone = new Zone('a.test', () => ({ line: 'x'.repeat(bytes), serial: 1 }));
  const port = await serve((query) => [zone.answer(query, 'udp') as Buffer]);
  expect(await dnsSource(dnsResolver([{ host: '127.0.0.1', port }]), 'a.test').fetch()).toEqual(expected);
});

it('fetches many SRV records behind a CNAME without TCP', async () => {
  const items = Array.from({ length: 25 }, (_, at) => ({ name: `n${at}.test`, port: 80, priority: 1, weight: at }));
  const records = items.map(
    ({ name, ...data }): Answer => ({ type: 'SRV', name: 'b.test', data: { ...data, target: name } }),
  );
  const server = await withEdns({ answers: [{ type: 'CNAME', name: 'a.test', data: 'b.test' }, ...records] });
  expect(await lookUp(SRV, 'a.test', server)).toEqual({ kind: 'found', items });
});

it('accepts the EDNS response for a name with a trailing dot', async () => {
  const server = await withEdns({ answers: [{ type: 'TXT', name: 'a.test', data: 'list' }] });
  expect(await lookUp(TXT, 'A.test.', server)).toEqual({ kind: 'found', items: ['list'] });
});

it('ignores garbage and the answer to another question', async () => {
  const says = (data: string): Packet => ({ answers: [{ type: 'TXT', name: 'a.test', data }] });
  const other: Packet = { ...says('wrong'), questions: [{ type: 'TXT', name: 'b.test' }] };
  const server = await withEdns(Buffer.from('garbage'), other, says('right'));
  expect(await lookUp(TXT, 'a.test', server)).toEqual({ kind: 'found', items: ['right'] });
});

it.each([
  ['FORMERR', 1],
  ['NXDOMAIN', 3],
])('does not take %s in response to EDNS for "no such record"', async (_, flags) => {
  expect(await lookUp(TXT, 'a.test', await withEdns({ flags }))).toMatchObject({ kind: 'failed' });
});

it('warns if the SRV records of a seed domain are too long', async () => {
  const log = new RecordingLog();
  const fails = (code: string) => () => Promise.reject(Object.assign(new Error(), { code }));
  const ports = { clock: new VirtualClock(), rng: new SeededRng(1), log, metrics: new ReadableMetrics() };
  const resolver = { srv: fails(TRUNCATED), addresses: fails('ENOTFOUND') };
  await new SeedDomains(ports, [{ host: 'a.test', port: 80 }], resolver).refresh();
  expect(log.lines).toMatchObject([{ level: 'warn', message: expect.stringContaining('too long for UDP') }]);
});
