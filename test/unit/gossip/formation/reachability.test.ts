import { beforeEach, describe, expect, it } from 'vitest';
import {
  FAILED_DIAL_BACKS,
  LEAST_DOUBT_MS,
  LONGEST_DOUBT_MS,
  OLD_ADDRESS_MS,
  Reachability,
  YOUNG_MS,
} from '../../../../src/gossip/formation/reachability.js';
import { Peers } from '../../../../src/gossip/peers/peers.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import { SELF } from '../../../support/cluster-bench.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../../../support/ports.js';
import { ScriptedTransport } from '../../../support/scripted-transport.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

describe('the reachability check', () => {
  let clock: VirtualClock;
  let told: number;
  let check: Reachability;
  beforeEach(() => {
    clock = new VirtualClock();
    told = 0;
    const ports = {
      ...{ clock: new ClusterClock(clock), log: new RecordingLog(), metrics: new ReadableMetrics() },
      ...{ rng: new SeededRng(1), transport: new ScriptedTransport(clock) },
    };
    const options = {
      isChecked: true,
      isElsewhere: () => false,
      hasMetSeed: () => true,
      onUndialable: () => void told++,
    };
    check = new Reachability(ports, new Peers(ports, SELF), options);
  });

  const fail = (times: number): void => {
    for (let i = 0; i < times; i++) check.failed();
  };

  it('passes after one successful dial-back', () => {
    fail(FAILED_DIAL_BACKS - 1);
    check.dialled(true);
    check.dialled(true);
    expect([told, check.isOpen, check.isUndialable]).toEqual([0, false, false]);
  });

  it('passes on a PING to its address, but not on a message that may be meant for a previous process', async () => {
    check.heard({ type: 'PUTS' });
    check.heard({ type: 'NEWS' });
    for (const other of [{ host: 'before.test' }, { port: SELF.address.port + 1 }]) {
      check.heard({ type: 'PING', dialed: { ...SELF.address, ...other } });
      await clock.run(10 * OLD_ADDRESS_MS);
    }
    expect(check.isOpen).toBe(true);
    check.heard({ type: 'PING', dialed: { ...SELF.address } });
    expect([check.isOpen, check.isUndialable]).toEqual([false, false]);
  });

  it('passes on a PING that names no address once the sender has had time to learn the new one', async () => {
    await clock.run(10 * OLD_ADDRESS_MS);
    check.heard({ type: 'PING' });
    await clock.run(OLD_ADDRESS_MS - 1);
    check.heard({ type: 'PING' });
    expect(check.isOpen).toBe(true);
    await clock.run(1);
    check.heard({ type: 'PING' });
    expect([check.isOpen, check.isUndialable]).toEqual([false, false]);
  });

  it('passes on any PING once the process is no longer new', async () => {
    await clock.run(YOUNG_MS);
    check.heard({ type: 'PING' });
    expect([check.isOpen, check.isUndialable]).toEqual([false, false]);
  });

  it('does not fail on a burst of failures, because this machine may have been paused', async () => {
    fail(10 * FAILED_DIAL_BACKS);
    await clock.run(LEAST_DOUBT_MS - 1);
    check.failed();
    expect([told, check.isOpen]).toEqual([0, true]);
    await clock.run(1);
    check.failed();
    expect([told, check.isUndialable]).toEqual([1, true]);
  });

  it('does not fail on too few failures, however long they take', async () => {
    for (let i = 1; i < FAILED_DIAL_BACKS; i++) {
      check.failed();
      await clock.run(10 * LEAST_DOUBT_MS);
    }
    expect(check.isOpen).toBe(true);
    check.failed();
    expect(check.isUndialable).toBe(true);
  });

  it('forgets the failures of an address that it has left', async () => {
    fail(FAILED_DIAL_BACKS - 1);
    await clock.run(LEAST_DOUBT_MS);
    check.moved();
    check.failed();
    expect(check.isOpen).toBe(true);
  });

  it('keeps its first result', async () => {
    check.dialled(true);
    for (let i = 0; i < FAILED_DIAL_BACKS; i++) {
      check.failed();
      await clock.run(LEAST_DOUBT_MS);
    }
    expect([told, check.isUndialable]).toEqual([0, false]);
  });

  it('makes callers wait for a limited time after a failed dial-back', async () => {
    let settled = 0;
    const wait = (): void => void check.settled().then(() => settled++);
    wait();
    await clock.run(0);
    expect(settled).toBe(1);
    check.failed();
    wait();
    await clock.run(LONGEST_DOUBT_MS - 1);
    expect(settled).toBe(1);
    await clock.run(1);
    expect(settled).toBe(2);
    wait();
    await clock.run(1);
    check.dialled(true);
    await clock.run(0);
    expect([settled, clock.pendingTimers]).toEqual([3, 0]);
  });
});
