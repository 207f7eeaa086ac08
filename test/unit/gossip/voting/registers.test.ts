import { expect, test } from 'vitest';
import { ClusterClock } from '../../../../src/gossip/cluster-clock.js';
import { Decider } from '../../../../src/gossip/voting/decider.js';
import { MAX_REGISTERS, Registers } from '../../../../src/gossip/voting/registers.js';
import { ReadableMetrics, SeededRng } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

test("a new key is rejected immediately if the voters' registers are full", async () => {
  const store = { capacity: 100, lastVersion: () => undefined };
  const ports = {
    clock: new ClusterClock(new VirtualClock()),
    metrics: new ReadableMetrics(),
    rng: new SeededRng(1),
    store,
  };
  const registers = new Registers(ports, () => undefined);
  const steps = [];
  const ask = async (step) => {
    steps.push(step.kind);
    const result = registers.take(step);
    return result.kind === 'full' ? result : { kind: 'majority', told: [result] };
  };
  const decider = new Decider(ports, { id: 'a', instance: 'a' }, { ask }, 5000, () => undefined);
  const create = (key) => decider.decide(key, { plan: () => ({ bytes: new Uint8Array(1), ttlSeconds: 1 }) });
  const ballot = { ms: 1, logical: 0, origin: 'a' };
  for (let i = 0; i < MAX_REGISTERS; i++) registers.take({ kind: 'prepare', key: `${i}`, ballot });
  expect([await create('one more'), steps]).toEqual([{ kind: 'full' }, ['prepare']]);
  expect(await create('7')).toMatchObject({ kind: 'changed' });
  registers.stop();
});

test('a proposer prepares again if the voter list changes before the accept phase', async () => {
  const steps = [];
  const polls = {
    list: { number: 1 },
    async ask({ kind }) {
      steps.push(`${kind} under ${this.list.number}`);
      if (steps.length === 1) this.list = { number: 2 };
      return { kind: 'majority', told: [] };
    },
  };
  const ports = { clock: new ClusterClock(new VirtualClock()), rng: new SeededRng(1) };
  const decider = new Decider(ports, { id: 'a', instance: 'a' }, polls, 5000, () => undefined);
  await decider.decide('k', { plan: () => ({ bytes: new Uint8Array(1), ttlSeconds: 1 }) });
  expect(steps).toEqual(['prepare under 1', 'prepare under 2', 'accept under 2']);
});
