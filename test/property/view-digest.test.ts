import fc from 'fast-check';
import { describe, expect } from 'vitest';
import type { Member } from '../../src/gossip/peers/member.js';
import { digestOf, MAX_DIFFERENCE_BYTES, nodeEntry, View, type ViewAnswer } from '../../src/gossip/topology/view.js';
import type { Tombstone } from '../../src/wire/message.js';
import { nodeListText } from '../../src/wire/node-info.js';
import { ClusterBench, infoOf, SELF } from '../support/cluster-bench.js';
import { nodeInfos } from '../support/messages.js';
import { SeededRng } from '../support/ports.js';
import { forAll } from '../support/property.js';

const bucketCounts = fc.integer({ min: 0, max: 7 }).map((exponent) => 2 ** exponent);

/** One of two nodes that exchange views. */
class Side {
  readonly id: string;
  readonly view: View;
  readonly #bench = new ClusterBench();
  readonly #tombstones = new Map<string, Tombstone>();

  constructor(id: string, known: Iterable<string>, removed: Iterable<string>) {
    this.id = id;
    const self = { ...SELF, id, instance: `${id}${SELF.incarnation}`, address: { host: `${id}.test`, port: 8080 } };
    const { members } = this.#bench.cluster;
    const tombstones = { all: () => [...this.#tombstones.values()] };
    this.view = new View(new SeededRng(1), self, { live: () => members.live(), tombstones });
    for (const other of known) this.#learn(other);
    for (const other of removed)
      this.#bury({ id: other, incarnation: 1, removedAtMs: 1, expiresAtMs: 2, leftMs: 1, by: id });
  }

  /** Sends this node's digest to `other` and applies the answer. The request also introduces this node to `other`. */
  ask(other: Side): ViewAnswer {
    other.#learn(this.id);
    const answer = other.view.answer(this.id, this.view.digest());
    for (const update of answer.updates) if (update.kind === 'removed') this.#bury(update.tombstone);
    for (const { id } of answer.nodes) this.#learn(id);
    return answer;
  }

  get known(): readonly string[] {
    const ids = this.#bench.cluster.members.live().map(({ id }: Member) => id);
    return [this.id, ...ids, ...[...this.#tombstones.keys()].map((id) => `removed ${id}`)].sort();
  }

  #learn(id: string): void {
    if (id !== this.id) this.#bench.cluster.members.learn(infoOf(id, { incarnation: 1000 }), 'hearsay');
  }

  #bury(tombstone: Tombstone): void {
    this.#tombstones.set(tombstone.id, tombstone);
  }
}

const someIds = (prefix: string) =>
  fc.uniqueArray(
    fc.nat(60).map((n) => `${prefix}${n}`),
    { maxLength: 40 },
  );

describe('view digests', () => {
  forAll([fc.uniqueArray(nodeInfos, { selector: ({ id }) => id }), bucketCounts, fc.infiniteStream(fc.nat())])(
    'do not depend on the order in which nodes became known',
    (infos, buckets, order) => {
      const entries = infos.map((info) => nodeEntry(info, info));
      const shuffled = entries
        .map((entry) => ({ entry, at: order.next().value }))
        .sort((a, b) => Number(a.at) - Number(b.at))
        .map(({ entry }) => entry);
      expect(digestOf(shuffled, buckets)).toEqual(digestOf(entries, buckets));
    },
  );

  forAll([fc.uniqueArray(nodeInfos, { selector: ({ id }) => id, minLength: 1 }), bucketCounts, fc.nat()])(
    'differ if one node is missing',
    (infos, buckets, at) => {
      const entries = infos.map((info) => nodeEntry(info, info));
      expect(digestOf(entries.toSpliced(at % entries.length, 1), buckets)).not.toEqual(digestOf(entries, buckets));
    },
  );
});

describe('a view exchange', () => {
  forAll([someIds('n'), someIds('n'), someIds('r'), someIds('r')], { numRuns: 25 })(
    'gives both nodes the union after one request each way, and the next exchange is empty',
    (knownToA, knownToB, removedByA, removedByB) => {
      const a = new Side('a', knownToA, removedByA);
      const b = new Side('b', knownToB, removedByB);
      a.ask(b);
      b.ask(a);
      const removed = [...removedByA, ...removedByB].map((id) => `removed ${id}`);
      expect(a.known).toEqual([...new Set(['a', 'b', ...knownToA, ...knownToB, ...removed])].sort());
      expect(b.known).toEqual(a.known);
      expect(a.ask(b)).toEqual({ nodes: [], updates: [] });
      expect(b.ask(a)).toEqual({ nodes: [], updates: [] });
    },
  );

  forAll([fc.integer({ min: 500, max: 900 })], { numRuns: 2 })(
    'is limited in size, and converges within 12 rounds for a large cluster',
    (size) => {
      const b = new Side(
        'b',
        Array.from({ length: size }, (_, i) => `n${i}`),
        [],
      );
      const a = new Side('a', [], []);
      let exchanges = 0;
      for (; a.known.length < size + 2 && exchanges < 50; exchanges++) {
        const answer = a.ask(b);
        expect(answer.nodes[0]?.id).toBe('b');
        expect(Buffer.byteLength(nodeListText(answer.nodes, 0))).toBeLessThanOrEqual(MAX_DIFFERENCE_BYTES);
      }
      expect(a.known).toEqual(b.known);
      expect(exchanges).toBeGreaterThan(1);
      expect(exchanges).toBeLessThanOrEqual(12);
    },
  );
});
