// Compares the simulator's model of REPRAM's nodes with recordings of the real nodes.
import { describe, expect, test } from 'vitest';
import type { UpstreamNode } from '../sim/upstream/upstream-node.js';
import { loadRecordings, type Recording } from '../support/recordings.js';
import { UpstreamNetwork } from '../support/upstream-network.js';

/**
 * Masks ids, times and generated numbers, which differ between runs. The rest is compared as text, so field order
 * matters.
 */
const masked = (body: string): string =>
  body
    .replace(/"timestamp":\d+/, '"timestamp":T')
    .replace(/\d{19}/g, 'N')
    .replace(/-\d{13}-/g, '-M-');

/** The recordings store the bytes 00 ff 80 01 as lossy UTF-8 text. */
const bytesOf = (text: string): Uint8Array =>
  text.includes('\ufffd') ? Uint8Array.of(0, 0xff, 0x80, 1) : Buffer.from(text);

/**
 * Excludes what the model can't replay: ACKs for ids from the recorded run, WebSocket attachments, and the joiner
 * without an id.
 */
const isPlayable = ({ kind, request, frame, body }: Recording): boolean =>
  !(kind.startsWith('sent') && kind.endsWith(' ACK')) &&
  frame === undefined &&
  request !== '[]' &&
  !body?.includes('"key":"child-key"');

async function put(node: UpstreamNode, { kind, reqHeaders, reqBody }: Recording): Promise<number> {
  const url = new URL(kind.slice('PUT '.length), 'http://node');
  const ttl = Number(url.searchParams.get('ttl') ?? reqHeaders?.['x-ttl']);
  return await node.put(decodeURIComponent(url.pathname.slice('/v1/data/'.length)), bytesOf(reqBody ?? ''), ttl);
}

/**
 * Replays the recorder's side against the model. Returns the model's responses, the recorded responses, and the
 * messages that the model sent.
 */
async function play(
  records: readonly Recording[],
): Promise<{ answers: string[]; expected: string[]; heard: string[] }> {
  const network = new UpstreamNetwork();
  const join = JSON.parse(records[0]?.body ?? '{}');
  const address = { host: join.address, port: join.http_port };
  const node = network.node({
    id: join.node_id,
    address,
    gossipPort: join.gossip_port,
    enclave: join.enclave,
    seeds: [{ host: join.address, port: join.http_port - 1 }],
    flavour: records[0]?.impl ?? 'go',
    minTtl: 10,
  });
  const heard: string[] = [];
  network.listen({ host: address.host, port: address.port - 1 }, (path, _headers, body) => {
    const text = Buffer.from(body).toString();
    const { type, key, message_id } = JSON.parse(text);
    heard.push(masked(text));
    if (type === 'PUT') node.answer(path, {}, Buffer.from(JSON.stringify({ type: 'ACK', from: 'r', key, message_id })));
    const peers = [
      { id: 'recorder-1', address: address.host, port: 9999, http_port: address.port - 1, enclave: join.enclave },
    ];
    return { status: 200, body: Buffer.from(JSON.stringify({ success: true, peers })) };
  });
  node.start();
  await network.clock.run(100);
  const answers: string[] = [];
  const expected: string[] = [];
  for (const record of records) {
    if (record.kind.startsWith('sent POST')) {
      const path = record.kind.split(' ')[2] ?? '';
      const answer = node.answer(path, {}, Buffer.from(record.request ?? ''));
      answers.push(`${answer.status} ${Buffer.from(answer.body)}`);
      expected.push(`${record.status} ${record.response}`);
    } else if (record.kind.startsWith('PUT ') && record.status === 201) {
      const done = put(node, record);
      await network.clock.run(100);
      answers.push(`${await done}`);
      expected.push(`${record.status}`);
    }
    await network.clock.run(100);
  }
  node.stop();
  return { answers, expected, heard };
}

describe.each(['go-open', 'ts-open'] as const)('UpstreamNode replaying %s', (name) => {
  const records: readonly Recording[] = loadRecordings(name).records.filter(isPlayable);

  test('returns the same responses as the real node, byte for byte', async () => {
    const { answers, expected } = await play(records);
    expect(expected.length).toBeGreaterThan(10);
    expect(answers).toEqual(expected);
  });

  test('sends the same messages as the real node, apart from times and ids', async () => {
    const { heard } = await play(records);
    const recorded = records.filter(({ kind }) => kind.startsWith('recv POST')).map(({ body }) => masked(body ?? ''));
    expect(recorded.length).toBeGreaterThan(10);
    expect([...heard].sort()).toEqual([...recorded].sort());
  });
});

test('UpstreamNode signs a bootstrap request like the real node', async () => {
  const { secret, records } = loadRecordings('ts-transient-signed');
  const recorded = records[0];
  const join = JSON.parse(recorded?.body ?? '{}');
  const network = new UpstreamNetwork();
  const seed = { host: '127.0.0.1', port: 1 };
  const node = network.node({
    id: join.node_id,
    address: { host: join.address, port: join.http_port },
    gossipPort: join.gossip_port,
    enclave: join.enclave,
    seeds: [seed],
    flavour: 'ts',
    secret,
  });
  const seen: unknown[] = [];
  network.listen(seed, (_path, headers, body) => {
    seen.push([Buffer.from(body).toString(), headers]);
    return { status: 403, body: new Uint8Array() };
  });
  node.start();
  await network.clock.run(1000);
  expect(seen).toEqual([[recorded?.body, recorded?.headers]]);
});
