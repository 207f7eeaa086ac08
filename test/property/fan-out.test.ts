import fc from 'fast-check';
import { describe, expect } from 'vitest';
import {
  FULL_FAN_OUT,
  fanOut,
  fanOutSize,
  forwards,
  quorumSize,
  readQuorumSize,
} from '../../src/gossip/peers/quorum.js';
import { SeededRng } from '../support/ports.js';
import { forAll } from '../support/property.js';

const peerCounts = fc.integer({ min: 0, max: 400 });
const seeds = fc.integer();

describe('fan-out', () => {
  forAll([peerCounts, seeds])('chooses fanOutSize distinct peers', (count, seed) => {
    const peers = Array.from({ length: count }, (_, id) => id);
    const chosen = fanOut(new SeededRng(seed), peers);
    expect(new Set(chosen).size).toBe(chosen.length);
    expect(chosen.length).toBe(fanOutSize(count));
    expect(chosen.every((id) => id >= 0 && id < count)).toBe(true);
  });

  forAll([peerCounts, seeds])('counts a peer that already has the write, but never chooses it', (count, seed) => {
    const peers = Array.from({ length: count }, (_, id) => id);
    const chosen = fanOut(new SeededRng(seed), peers, peers.slice(1));
    expect(chosen).not.toContain(0);
    expect(chosen.length).toBe(Math.min(fanOutSize(count), Math.max(0, count - 1)));
  });

  forAll([peerCounts])('covers a small enclave fully, and the square root of a large one, rounded up', (count) => {
    const size = fanOutSize(count);
    if (count <= FULL_FAN_OUT) expect(size).toBe(count);
    else expect(size ** 2 >= count && (size - 1) ** 2 < count).toBe(true);
    expect(forwards(count)).toBe(count > FULL_FAN_OUT);
  });

  forAll([seeds], { numRuns: 25 })('chooses each of twelve peers about equally often', (seed) => {
    const rng = new SeededRng(seed);
    const times = Array<number>(12).fill(0);
    for (let i = 0; i < 3000; i++) {
      for (const id of fanOut(
        rng,
        Array.from({ length: 12 }, (_, at) => at),
      ))
        times[id] = (times[id] ?? 0) + 1;
    }
    // The expected count is 1000, with a standard deviation of 26.
    expect(Math.min(...times)).toBeGreaterThan(840);
    expect(Math.max(...times)).toBeLessThan(1160);
  });
});

describe('quorum', () => {
  forAll([fc.integer({ min: 1, max: 1000 }), fc.integer({ min: 1, max: 50 })])(
    'is a majority of the copies, so any two quorums overlap',
    (replicas, replication) => {
      const copies = Math.min(replicas, replication);
      const quorum = quorumSize(replicas, replication);
      expect(2 * quorum).toBeGreaterThan(copies);
      expect(quorum).toBeLessThanOrEqual(copies);
    },
  );

  forAll([fc.integer({ min: 1, max: 1000 }), fc.integer({ min: 1, max: 50 })])(
    'for a read overlaps every write quorum and never exceeds the replica count',
    (replicas, replication) => {
      const read = readQuorumSize(replicas, replication);
      expect(read + quorumSize(replicas, replication)).toBeGreaterThan(replicas);
      expect(read).toBeGreaterThanOrEqual(quorumSize(replicas, replication));
      expect(read).toBeLessThanOrEqual(replicas);
    },
  );
});
