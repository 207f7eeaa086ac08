import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect } from 'node:net';
import { type DecodedPacket, decode, encode, type Packet } from 'dns-packet';
import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { DnsServer, LIST_PATH, ListServer, segmentsOf, Zone } from '../../../../src/host/omega-io/dns-publisher.js';
import { dnsResolver, httpGet } from '../../../../src/host/omega-io/list-sources.js';
import { dnsSource, urlSource } from '../../../../src/omega/sources.js';
import { signedLine } from '../../../support/root-lists.js';

const LOOPBACK = { host: '127.0.0.1', port: 0 };

const SHORT = signedLine();

const LONG = signedLine({ nodes: Array.from({ length: 200 }, (_, i) => `node-${i}.example.org:8080`) });

let line: string;

const published = () => ({ line, serial: 7 });

const zone = new Zone('Net.Test', published);

const stops: (() => Promise<void>)[] = [];

beforeEach(() => {
  line = SHORT;
});

afterEach(async () => {
  for (const stop of stops.splice(0)) await stop();
});

/** The library sets `rcode`, but its types omit it. */
type Answered = DecodedPacket & { readonly rcode: string };

function ask(name: string, type: string, parts: Partial<Packet> = {}, transport: 'udp' | 'tcp' = 'udp'): Answered {
  const question = { name, type, class: 'IN' } as NonNullable<Packet['questions']>[number];
  const bytes = zone.answer(encode({ type: 'query', id: 99, questions: [question], ...parts }), transport);
  if (bytes === undefined) throw new Error('no answer');
  return decode(bytes) as Answered;
}

const textOf = (packet: DecodedPacket): string | undefined => {
  const [record] = packet.answers ?? [];
  return record?.type === 'TXT' ? (record.data as Buffer[]).map(String).join('') : undefined;
};

const EDNS: Partial<Packet> = {
  additionals: [
    {
      type: 'OPT',
      name: '.',
      udpPayloadSize: 4096,
      extendedRcode: 0,
      ednsVersion: 0,
      flags: 0,
      flag_do: false,
      options: [],
    },
  ],
};

describe('the zone', () => {
  it('answers both lookups authoritatively and case-insensitively', () => {
    const first = ask('_BOOTstrap.net.TEST', 'TXT');
    expect([first.id, first.rcode, first.flag_aa, first.flag_tc]).toEqual([99, 'NOERROR', true, false]);
    expect(first.questions?.[0]?.name).toBe('_BOOTstrap.net.TEST');
    expect(textOf(first)).toBe(`omega=${zone.listName}`);
    expect(textOf(ask(zone.listName, 'TXT'))).toBe(SHORT);
  });

  it('returns its SOA for a missing type, NXDOMAIN for a missing name, and REFUSED for other domains', () => {
    const noData = ask(zone.listName, 'A');
    expect([noData.rcode, noData.answers?.length, noData.authorities?.[0]?.type]).toEqual(['NOERROR', 0, 'SOA']);
    expect(ask('nobody.net.test', 'TXT').rcode).toBe('NXDOMAIN');
    expect(ask('net.test', 'SOA').answers?.[0]?.type).toBe('SOA');
    expect(ask('notnet.test', 'TXT').rcode).toBe('REFUSED');
    expect(ask(zone.listName, 'ANY').answers).toHaveLength(1);
  });

  it('truncates a long list over UDP, and sends it whole over TCP', () => {
    line = LONG;
    const cut = ask(zone.listName, 'TXT', EDNS);
    expect([cut.flag_tc, cut.answers?.length]).toEqual([true, 0]);
    expect(textOf(ask(zone.listName, 'TXT', EDNS, 'tcp'))).toBe(LONG);
  });

  it('needs EDNS to send a medium-sized list over UDP', () => {
    line = signedLine({ nodes: Array.from({ length: 20 }, (_, i) => `node-${i}.example.org:8080`) });
    expect(ask(zone.listName, 'TXT').flag_tc).toBe(true);
    expect(textOf(ask(zone.listName, 'TXT', EDNS))).toBe(line);
  });

  it('answers a malformed query with an error or not at all', () => {
    const query = encode({ type: 'query', id: 5, questions: [{ name: 'net.test', type: 'TXT' }] });
    for (let length = 0; length < query.length; length++) {
      const answer = zone.answer(Buffer.from(query.subarray(0, length)), 'udp');
      if (length < 12) expect(answer).toBeUndefined();
      else expect(answer?.readUInt16BE(0)).toBe(5);
    }
    const answer = Buffer.from(query);
    answer.writeUInt8(answer.readUInt8(2) | 0x80, 2);
    expect(zone.answer(answer, 'udp')).toBeUndefined();
    expect(ask('net.test', 'TXT', { questions: [] }).rcode).toBe('FORMERR');
    expect(ask('net.test', 'TXT', { flags: 0x2800 }).rcode).toBe('NOTIMP');
    const looped = Buffer.concat([query.subarray(0, 12), Buffer.from([0xc0, 12, 0, 16, 0, 1])]);
    expect(zone.answer(looped, 'udp')?.readUInt16BE(0)).toBe(5);
  });
});

it.each([
  [0, 1],
  [255, 1],
  [256, 2],
  [511, 3],
])('a text of %i bytes needs %i DNS strings', (length, count) => {
  const text = 'x'.repeat(length);
  expect(segmentsOf(text)).toHaveLength(count);
  expect(segmentsOf(text).join('')).toBe(text);
});

describe('over sockets', () => {
  async function dnsServer(): Promise<number> {
    const server = new DnsServer(zone);
    stops.push(() => server.stop());
    return server.listen(LOOPBACK);
  }

  it.each([
    ['short', SHORT],
    ['long enough to need TCP', LONG],
  ])("a list that is %s reaches the platform's resolver intact", async (_, text) => {
    line = text;
    const resolver = dnsResolver([{ host: '127.0.0.1', port: await dnsServer() }]);
    const source = dnsSource(resolver, 'net.test');
    expect(await source.fetch()).toEqual({ kind: 'lines', lines: [text] });
    expect(await resolver.txt('nobody.net.test')).toEqual({ kind: 'none' });
    expect(await resolver.txt('other.test')).toMatchObject({ kind: 'failed' });
  });

  it('keeps serving after garbage over UDP and TCP', async () => {
    const port = await dnsServer();
    const udp = createSocket('udp4');
    udp.send(Buffer.alloc(600, 0xff), port, '127.0.0.1');
    const tcp = connect(port, '127.0.0.1');
    const closed = once(tcp, 'close');
    tcp.on('error', () => undefined).end(Buffer.alloc(600, 0xff));
    await closed;
    udp.close();
    const resolver = dnsResolver([{ host: '127.0.0.1', port }]);
    expect(await resolver.txt(zone.listName)).toEqual({ kind: 'found', records: [SHORT] });
  });

  it('fails to listen on a port that is in use, and leaves nothing open', async () => {
    const port = await dnsServer();
    const second = new DnsServer(zone);
    await expect(second.listen({ host: '127.0.0.1', port })).rejects.toMatchObject({ code: 'EADDRINUSE' });
    await second.stop();
  });
});

it('serves the list at its path, and nothing else', async () => {
  const line = signedLine();
  const server = new ListServer(() => ({ line, serial: 7 }));
  onTestFinished(() => server.stop());
  const origin = `http://127.0.0.1:${await server.listen({ host: '127.0.0.1', port: 0 })}`;
  const source = urlSource(httpGet, origin + LIST_PATH, origin);
  expect(await source.fetch()).toEqual({ kind: 'lines', lines: [line] });
  expect((await fetch(`${origin}/`)).status).toBe(404);
  expect((await fetch(origin + LIST_PATH, { method: 'POST' })).status).toBe(405);
  expect(await (await fetch(origin + LIST_PATH, { method: 'HEAD' })).text()).toBe('');
});
