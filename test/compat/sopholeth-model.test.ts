import { describe, expect, test } from 'vitest';
import { BOOTSTRAP_PATH, MESSAGE_PATH } from '../sim/upstream/parts.js';
import { loadRecordings, SOPHOLETH_RECORDINGS } from '../support/recordings.js';
import { SopholethReplay, type Step } from '../support/sopholeth-replay.js';
import { UpstreamNetwork } from '../support/upstream-network.js';

test.each(SOPHOLETH_RECORDINGS)('the model answers and sends what the real node did in %s', async (name) => {
  // This node has enough peers, so chance decides when it asks for more, and whom.
  const isByChance = (request: string) => name === 'sopholeth-member-rounds' && request.includes('"SYNC_REQUEST"');
  const comparable = (step: Step) => ({ ...step, sent: step.sent.filter((request) => !isByChance(request)).sort() });
  const replay = new SopholethReplay(loadRecordings(name));
  const recorded = replay.recorded().map(comparable);
  expect(recorded.flatMap(({ sent }) => sent).length).toBeGreaterThanOrEqual(5);
  expect((await replay.play()).map(comparable)).toEqual(recorded);
});

describe("rules from Sopholeth's source that no recording shows", () => {
  /** Starts a node with one peer, which is all it needs. That peer answers 429 to a PING, so it is never evicted. */
  function stage() {
    const network = new UpstreamNetwork();
    const at = (port: number) => ({ host: '127.0.0.1', port });
    const node = network.node({
      id: 's',
      address: at(1),
      enclave: 'e',
      seeds: [],
      flavour: 'sopholeth',
      replication: 2,
    });
    const post = (path: string, json: object) => node.answer(path, {}, Buffer.from(JSON.stringify(json)));
    const join = (port: number) =>
      post(BOOTSTRAP_PATH, { node_id: `p${port}`, address: '127.0.0.1', http_port: port, enclave: 'e' });
    const heard: string[] = [];
    network.listen(at(2), (_path, _headers, body) => {
      const { type } = JSON.parse(Buffer.from(body).toString());
      heard.push(type);
      return { status: type === 'PING' ? 429 : 200, body: new Uint8Array() };
    });
    node.start();
    join(2);
    const count = (type: string) => heard.filter((each) => each === type).length;
    return { clock: network.clock, node, post, join, count };
  }

  test("a node with enough peers asks for more every five minutes, and after a stranger's PING", async () => {
    const { clock, post, count } = stage();
    await clock.run(601_000);
    expect(count('SYNC_REQUEST')).toBe(2);
    for (const requests of [3, 4]) {
      post(MESSAGE_PATH, { type: 'PING', from: 'stranger' });
      await clock.run(30_000);
      expect(count('SYNC_REQUEST')).toBe(requests);
    }
  });

  test('a peer gets only the 4 writes in flight and the next 128 of a burst', async () => {
    const { clock, node, count } = stage();
    for (let index = 0; index < 200; index++) void node.put(`k${index}`, Uint8Array.of(1), 600);
    await clock.run(20_000);
    expect(count('PUT')).toBe(132);
  });

  test('a joiner is told that it has joined, but is not listed while 64 peers have never answered a PING', () => {
    const { node, join } = stage();
    for (let port = 3; port <= 65; port++) join(port);
    expect(Buffer.from(join(66).body).toString()).toContain('"success":true');
    expect([node.peers.length, node.peers.includes('p66')]).toEqual([64, false]);
  });
});
