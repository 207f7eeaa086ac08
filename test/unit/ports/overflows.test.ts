import { expect, test } from 'vitest';
import { KeyChanges } from '../../../src/api/data/key-changes.js';
import { Rivals } from '../../../src/consensus/learning/rivals.js';
import { Registers } from '../../../src/consensus/memory/registers.js';
import { Sightings } from '../../../src/gossip/formation/sightings.js';
import { MAX_OPERATIONS, OperationBook } from '../../../src/gossip/membership/operation-book.js';
import { MAX_TOMBSTONES, Tombstones } from '../../../src/gossip/peers/tombstones.js';
import { TooOldNodes } from '../../../src/gossip/peers/too-old-nodes.js';
import { JoinTokens, MAX_USED_TOKENS } from '../../../src/gossip/topology/join-tokens.js';
import { Tickets } from '../../../src/jobs/forwarding/tickets.js';
import { MAX_REJECTED_TOKENS, RequestAdmission } from '../../../src/network/http/request-admission.js';
import { ClusterClock } from '../../../src/ports/cluster-clock.js';
import { MAX_OUTDATED, MissedWrites } from '../../../src/replication/receiving/missed-writes.js';
import { UnsentChanges } from '../../../src/replication/repair/unsent-changes.js';
import { MemoryStore } from '../../../src/store/memory-store.js';
import { Outbox } from '../../../src/tree/transient/outbox.js';
import { entry } from '../../support/entries.js';
import { ReadableMetrics, RecordingLog } from '../../support/ports.js';
import { VirtualClock } from '../../support/virtual-clock.js';

const ignore = () => undefined;

function setUp(table: string) {
  const time = new VirtualClock();
  const base = { clock: new ClusterClock(time), log: new RecordingLog(), metrics: new ReadableMetrics() };
  const ports = { ...base, store: new MemoryStore(base, { maxBytes: 0 }) };
  return { time, ports, overflows: () => ports.metrics.value('repram_table_overflows_total', { table }) };
}

/** Each table with its limit, and a function that creates it and returns the way to add an entry. */
const TABLES = [
  [
    'expired_writes',
    4096,
    (ports, ms) => {
      const outbox = new Outbox(ports, { writeTimeoutMs: 1000 }, {});
      return (key) => {
        outbox.add({ key, messageId: key, from: 'a', timestampS: 1, data: new Uint8Array(0) }, ms, ignore);
        outbox.sweep();
      };
    },
  ],
  [
    'job_senders',
    16_384,
    (ports) => {
      const tickets = new Tickets(ports, 'self');
      return (id) => tickets.once(id, { to: 'self', serial: 1, oldest: 1 }, ignore);
    },
  ],
  [
    'operations',
    MAX_OPERATIONS,
    (ports, ms) => {
      const book = new OperationBook(ports);
      return (id) => book.set({ id, by: 'a', state: 'done', steps: [], revision: 1, beganMs: ms, changedMs: ms });
    },
  ],
  [
    'other_clusters',
    16,
    (ports) => {
      const sightings = new Sightings(ports, {});
      return (id) => sightings.saw(id, { host: 'a.test', port: 8080 }, 'ours', true);
    },
  ],
  [
    'too_old_nodes',
    64,
    (ports) => {
      const nodes = new TooOldNodes(ports);
      return (id) => nodes.note(id, 'a.test:8080');
    },
  ],
  [
    'outdated_keys',
    MAX_OUTDATED,
    (ports, ms) => {
      const missed = new MissedWrites(ports, { apply: ignore });
      return (key) => missed.outdate({ key, version: { ms, logical: 0, origin: 'a' } });
    },
  ],
  [
    'proposers',
    1024,
    (ports, ms) => {
      const registers = new Registers(ports);
      return (key) => {
        const version = { ms, logical: 0, origin: key };
        const decided = {
          version,
          bytes: new Uint8Array(1),
          ttlSeconds: 60,
          expiresAtMs: ms + 60_000,
          untilMs: ms + 60_000,
          former: [],
          receipts: '',
        };
        registers.take({ kind: 'offer', key, ballot: version, decided });
      };
    },
  ],
  [
    'rival_voters',
    64,
    (ports) => {
      const peers = { self: { instance: 'self' }, members: { get: () => ({ state: 'dead' }) } };
      const rivals = new Rivals({ ...ports, peers, hasExited: () => true }, ignore, ignore);
      return (id) => rivals.merge({ era: { by: 'a', losses: 0 }, voters: [{ id, instance: id }] });
    },
  ],
  [
    'token_issuers',
    1000,
    (ports, ms) => {
      const tokens = new JoinTokens(ports);
      return (id) => tokens.learnIssuer(id, ms);
    },
  ],
  [
    'undone_removals',
    MAX_TOMBSTONES,
    (ports, ms) => {
      const tombstones = new Tombstones(ports);
      const removal = { incarnation: 1, by: 'a', removedAtMs: ms, expiresAtMs: ms + 1000, leftMs: 1000 };
      return (id) => tombstones.lift({ ...removal, id, instance: id });
    },
  ],
  [
    'used_join_tokens',
    MAX_USED_TOKENS,
    (ports, ms) => {
      const tokens = new JoinTokens(ports);
      return (id) => tokens.learnUse({ id, nodeId: id, expiresMs: ms + 1000 });
    },
  ],
  [
    'watched_prefixes',
    1024,
    ({ clock, metrics, store }) => {
      const changes = new KeyChanges(clock, metrics, store, ignore);
      return (id) => changes.begin([`${id}/`]);
    },
  ],
  [
    'wrong_tokens',
    MAX_REJECTED_TOKENS,
    (ports) => {
      const admission = new RequestAdmission(ports, { rateLimit: 0 });
      return (token) => admission.countGuessOf('127.0.0.1', token);
    },
  ],
] as const;

test.each(TABLES)('%s counts an overflow only beyond %i entries', (table, limit, create) => {
  const { ports, overflows } = setUp(table);
  const add = create(ports, ports.clock.nowMs());
  for (let at = 0; at < limit; at++) add(`n${at}`);
  expect(overflows()).toBe(0);
  add('extra');
  expect(overflows()).toBe(1);
});

test('cache_changes counts an overflow only if a child asks for changes that the limit has dropped', async () => {
  const { time, ports, overflows } = setUp('cache_changes');
  const applier = { onCopy: undefined };
  const changes = new UnsentChanges(ports, applier);
  const { position } = changes.since(0);
  for (let at = 0; at < 4096; at++) applier.onCopy(`k${at}`);
  changes.since(position + 4096);
  expect(overflows()).toBe(0);
  changes.since(position);
  expect(overflows()).toBe(1);
  await time.advance(10_000);
  ports.store.put(entry(ports.clock.nowMs()));
  changes.since(position + 4096);
  expect(overflows()).toBe(1);
});
