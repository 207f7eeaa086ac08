import { randomInt } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { Resolver } from 'node:dns/promises';
import { isIPv6 } from 'node:net';
import type { Answer, DecodedPacket, OptAnswer } from 'dns-packet';
import { parseHostPort } from '../../basics/address.js';
import { orElse } from '../../basics/error.js';
import { withFallback } from '../../network/transport/fallback.js';
import { TRUNCATED } from '../../omega/ports.js';
import { platformCode } from '../../runtime/platform-code.js';

/** `none`: DNS answered that there are no records. `failed`: the lookup failed, and `reason` is an error code. */
export type DnsAnswer<T> =
  | { readonly kind: 'found'; readonly items: readonly T[] }
  | { readonly kind: 'none' }
  | { readonly kind: 'failed'; readonly reason: string };

/** DNS error codes meaning that the name or the record doesn't exist. */
const NOTHING_THERE: readonly string[] = ['ENOTFOUND', 'ENODATA'];

/** Converts the result of one of Node's DNS functions. */
export async function answerOf<T>(pending: Promise<readonly T[]>): Promise<DnsAnswer<T>> {
  try {
    const items = await pending;
    return items.length === 0 ? { kind: 'none' } : { kind: 'found', items };
  } catch (error) {
    const reason = platformCode(error);
    return NOTHING_THERE.includes(reason) ? { kind: 'none' } : { kind: 'failed', reason };
  }
}

/** How to look up one type of record. */
interface RecordType<T> {
  readonly type: 'TXT' | 'SRV';
  resolve(resolver: Resolver, name: string): Promise<readonly T[]>;
  /** Returns nothing for a record of another type, such as a CNAME. */
  read(record: Answer): readonly T[];
}

/** TXT records, each with its segments joined. */
export const TXT: RecordType<string> = {
  type: 'TXT',
  resolve: async (resolver, name) => (await resolver.resolveTxt(name)).map((segments) => segments.join('')),
  read: (record) => (record.type === 'TXT' ? [[record.data].flat().map(textOf).join('')] : []),
};

function textOf(segment: string | Buffer): string {
  return Buffer.from(segment).toString('latin1');
}

/**
 * An SRV record (RFC 2782). The lowest priority comes first. Among equal priorities, a higher weight is more likely to
 * be picked.
 */
export interface SrvRecord {
  readonly name: string;
  readonly port: number;
  readonly priority: number;
  readonly weight: number;
}

export const SRV: RecordType<SrvRecord> = {
  type: 'SRV',
  resolve: (resolver, name) => resolver.resolveSrv(name),
  read: (record) => {
    if (record.type !== 'SRV') return [];
    const { target, port, priority = 0, weight = 0 } = record.data;
    return [{ name: target, port, priority, weight }];
  },
};

/** The largest UDP response that avoids fragmentation on nearly all paths, in bytes (DNS flag day 2020). */
export const MAX_UDP_BYTES = 1232;

/** The record that announces EDNS (RFC 6891), which lifts the limit of 512 bytes for UDP responses. */
export const EDNS: OptAnswer = {
  type: 'OPT',
  name: '.',
  udpPayloadSize: MAX_UDP_BYTES,
  extendedRcode: 0,
  ednsVersion: 0,
  flags: 0,
  flag_do: false,
  options: [],
};

/** How long Node's resolver runs alone before the query is repeated with EDNS, in milliseconds. */
const EDNS_AFTER_MS = 250;

/**
 * Queries DNS servers in turn until one answers. Makes two rounds, since a datagram may be lost. "No such record"
 * counts as an answer. Node's resolver isn't enough, because it tries the next server only after a timeout and treats
 * SERVFAIL and REFUSED as final. Never rejects.
 *
 * Without `servers`, the system's DNS servers are used. They are looked up on every call, since they may change during
 * a network outage.
 */
export async function lookUp<T>(
  record: RecordType<T>,
  name: string,
  { servers = [], tryMs }: { readonly servers?: readonly string[]; readonly tryMs: number },
): Promise<DnsAnswer<T>> {
  const all = servers.length > 0 ? servers : new Resolver().getServers();
  let answer: DnsAnswer<T> = { kind: 'failed', reason: 'ENOSERVER' };
  for (const _round of [1, 2]) {
    for (const server of all) {
      const next = await askServer({ record, name, server, tryMs });
      if (next.kind !== 'failed') return next;
      if (!isTruncated(answer)) answer = next;
    }
    // No datagram was lost, so a second round would only use up the caller's time.
    if (isTruncated(answer)) break;
  }
  return answer;
}

function isTruncated(answer: DnsAnswer<unknown>): boolean {
  return answer.kind === 'failed' && answer.reason === TRUNCATED;
}

interface Query<T> {
  readonly record: RecordType<T>;
  readonly name: string;
  readonly server: string;
  readonly tryMs: number;
}

/**
 * Node's resolver doesn't use EDNS, so it needs TCP for answers over 512 bytes, and some networks block that. Others
 * reject or drop EDNS, so EDNS is only the fallback.
 */
function askServer<T>(query: Query<T>): Promise<DnsAnswer<T>> {
  return withFallback(
    (signal) => answerOf(askPlainly(query, signal)),
    (signal) => askWithEdns(query, signal),
    {
      headStartMs: EDNS_AFTER_MS,
      isFinal: ({ kind }) => kind !== 'failed',
      pickFailure: (plain, edns) => (isTruncated(edns) ? edns : plain),
    },
  );
}

async function askPlainly<T>({ record, name, server, tryMs }: Query<T>, signal: AbortSignal): Promise<readonly T[]> {
  const resolver = new Resolver({ timeout: tryMs, tries: 1 });
  resolver.setServers([server]);
  signal.addEventListener('abort', () => resolver.cancel());
  return record.resolve(resolver, name);
}

/** Never reports `none`, because some servers that don't know EDNS claim that the name doesn't exist. */
async function askWithEdns<T>(query: Query<T>, signal: AbortSignal): Promise<DnsAnswer<T>> {
  const response = await exchange(query, signal).catch(() => undefined);
  if (response?.flag_tc) return { kind: 'failed', reason: TRUNCATED };
  const items = response?.answers?.flatMap(query.record.read) ?? [];
  return items.length > 0 ? { kind: 'found', items } : { kind: 'failed', reason: 'EBADRESP' };
}

/** Sends one datagram and waits for the matching response. */
async function exchange(
  { record: { type }, name, server, tryMs }: Query<unknown>,
  signal: AbortSignal,
): Promise<DecodedPacket | undefined> {
  const { decode, encode, RECURSION_DESIRED } = await import('dns-packet');
  const { host, port } = parseHostPort(server) ?? { host: server, port: 53 };
  const id = randomInt(0x10000);
  const query = encode({
    type: 'query',
    id,
    flags: RECURSION_DESIRED,
    questions: [{ type, name }],
    additionals: [EDNS],
  });
  // The decoder leaves out the trailing dot.
  const asked = name.replace(/\.$/, '').toLowerCase();

  if (signal.aborted) return undefined;
  const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4');
  let timer: NodeJS.Timeout | undefined;
  return new Promise<DecodedPacket | undefined>((resolve) => {
    const fail = (): void => resolve(undefined);
    // Ends together with the plain query, so that a silent server costs no extra time.
    timer = setTimeout(fail, Math.max(EDNS_AFTER_MS, tryMs - EDNS_AFTER_MS));
    signal.addEventListener('abort', fail);
    socket.on('error', fail).on('message', (bytes) => {
      const packet = orElse(() => decode(bytes), undefined);
      const isOurs = packet?.id === id && packet.questions?.[0]?.name.toLowerCase() === asked;
      if (isOurs && packet.flag_qr) resolve(packet);
    });
    // A connected socket only receives datagrams from the server.
    socket.once('connect', () => socket.send(query)).connect(port, host);
  }).finally(() => {
    clearTimeout(timer);
    socket.close();
  });
}
