import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import type { JoinTokens } from '../../../../src/gossip/topology/join-tokens.js';
import type { BootstrapRequest, NodeInfo } from '../../../../src/wire/message.js';
import { ClusterBench, infoOf } from '../../../support/cluster-bench.js';
import { joinTokensOf, tokenOf } from '../../../support/join-tokens.js';
import { now } from '../../../support/now.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

let bench: ClusterBench;
let tokens: JoinTokens;

beforeEach(async () => {
  const clock = new VirtualClock();
  tokens = joinTokensOf(clock);
  bench = new ClusterBench({ clock, invited: { tokens, exempt: [{ host: 'peer.test', port: 8080 }] } });
  for (const id of ['a', 'b']) bench.cluster.members.learn(infoOf(id, { incarnation: 1 }), 'hearsay');
  await bench.verify(infoOf('a', { incarnation: 1 }), infoOf('b', { incarnation: 1 }));
});

afterEach(() => bench.cluster.life.stop());

const base = { timestampS: 0, messageId: 'm' };

function join({ id, address, httpPort, enclave, extension }: NodeInfo, token?: string) {
  const at = { address, httpPort, gossipPort: 0, enclave };
  const request: BootstrapRequest = { nodeId: id, ...at, ...(extension && { extension }), ...(token && { token }) };
  return now(bench.cluster.joinAdmission.receive(request));
}

const isKnown = (id: string): boolean => bench.cluster.members.get(id) !== undefined;

describe('a node that no member knows', () => {
  const stranger = infoOf('new', { incarnation: 5 });
  const tell = (from: string): void =>
    void bench.cluster.inbox.receive({ type: 'NEWS', from, updates: [{ kind: 'alive', info: stranger }], ...base });

  test.each([
    ['a join request', () => void join(stranger)],
    [
      'PING',
      () => void bench.cluster.inbox.receive({ type: 'PING', from: 'new', to: 'self', nodeInfo: stranger, ...base }),
    ],
    [
      'PONG',
      () => void bench.cluster.inbox.receive({ type: 'PONG', from: 'new', to: 'self', nodeInfo: stranger, ...base }),
    ],
    ['SYNC', () => void bench.cluster.inbox.receive({ type: 'SYNC', from: 'new', nodeInfo: stranger, ...base })],
    [
      'a SYNC from another unknown node',
      () => void bench.cluster.inbox.receive({ type: 'SYNC', from: 'other', nodeInfo: stranger, ...base }),
    ],
    ['an update from another unknown node', () => tell('other')],
  ])('is not admitted through %s', (_, introduce) => {
    introduce();
    expect(isKnown('new')).toBe(false);
  });

  test('is rejected with a reason and logged once', () => {
    // Joining nodes match these texts (`TOKEN_FAULTS`), so they must not change.
    expect(join(stranger)).toEqual({ kind: 'uninvited', why: 'there is none' });
    expect(join(stranger, 'rubbish')).toEqual({ kind: 'uninvited', why: 'it is none, or not complete' });
    expect(join(infoOf('older'))).toEqual({ kind: 'uninvited', why: 'there is none' });
    expect(bench.log.lines.filter(({ level }) => level === 'warn').map(({ fields }) => fields['peer'])).toEqual([
      'new',
      'older',
    ]);
    expect(JSON.stringify(bench.log.lines)).not.toContain('rubbish');
    expect(bench.metrics.value('repram_strangers_refused_total')).toBe(3);
  });

  test.each([
    ['SYNC', () => void bench.cluster.inbox.receive({ type: 'SYNC', from: 'a', nodeInfo: stranger, ...base })],
    ['an update', () => tell('a')],
  ])('is admitted if a member reports it in %s', (_, introduce) => {
    introduce();
    expect(isKnown('new')).toBe(true);
  });
});

describe('a member that restarts needs no token', () => {
  test.each([
    ['while it is still live', () => undefined],
    ['after it has died', () => [1, 2, 3].map(() => bench.cluster.members.probeFailed('a', true))],
    ['after it has left', () => bench.cluster.members.leave('a', 1)],
  ])('%s', (_, end) => {
    end();
    expect(join(infoOf('a', { incarnation: 9 })).kind).toBe('welcome');
    expect(bench.member('a')).toMatchObject({ state: 'alive', extension: { incarnation: 9 } });
  });
});

describe('a new process with a removed id', () => {
  /** Describes a new process for node `a`. By default, its clock is behind the time of the removal. */
  const again = (incarnation = 7): NodeInfo => infoOf('a', { incarnation });
  const later = () => again(bench.clock.nowMs() + 1);

  beforeEach(() => void bench.cluster.roster.remove('a'));

  test("is not admitted without a token, whatever its clock shows, even at a configured peer's address", () => {
    expect([join(again()).kind, join(later()).kind]).toEqual(['uninvited', 'uninvited']);
    expect(join({ ...later(), address: 'peer.test' }).kind).toBe('uninvited');
    bench.cluster.inbox.receive({ type: 'PING', from: 'a', to: 'self', nodeInfo: later(), ...base });
    expect(bench.member('a').state).toBe('removed');
  });
});

test('a single-use token is not consumed by a join that fails for another reason', () => {
  const token = tokenOf(tokens, { once: true });
  expect(join(infoOf('new', { incarnation: 5, address: 'self.test' }), token).kind).toBe('refused');
  expect(join(infoOf('new', { incarnation: 6 }), token).kind).toBe('welcome');
  expect(join(infoOf('other', { incarnation: 6 }), token).kind).toBe('uninvited');
});

test('a removed process is rejected even with a token', () => {
  bench.cluster.roster.remove('a');
  expect(join(infoOf('a', { incarnation: 1 }), tokenOf(tokens)).kind).toBe('refused');
});
