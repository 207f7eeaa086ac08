import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { judgeRestart } from '../../src/consensus/list/restart-rule.js';
import { blockedText } from '../../src/consensus/memory/blocks.js';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { SimDisk } from './world/node.js';
import { isReady, Site } from './world/site.js';

const WAYS = ['remembers', 'wiped', 'replaced', 'missing'] as const;
const HELD_S = 600;

/** Voters with generated ids and data directories. They are named by their machines. */
class Voters extends Site {
  readonly nodes = {};
  readonly disks = {};
  machines: number[] = [];
  config = {};
  #keys = 0;

  static async of(size: number, config = {}): Promise<Voters> {
    const site = new Voters();
    site.config = config;
    site.machines = Array.from({ length: size }, (_, at) => at + 1);
    for (const machine of site.machines) site.bringBack(machine, 'wiped');
    await site.run(6);
    return site;
  }

  bringBack(machine: number, way = 'remembers', at = machine): void {
    if (way === 'missing') return;
    if (way === 'wiped') this.disks[machine] = new SimDisk();
    const [id, disk] = way === 'replaced' ? [`new${machine}`, new SimDisk()] : [`n${machine}`, this.disks[machine]];
    this.nodes[at] = this.start(id, at, { seeds: this.machines, disk, config: { ...this.config, isUnnamed: true } });
  }

  crash(...machines: number[]): void {
    for (const machine of machines) this.world.kill(this.nodes[machine]);
  }

  async claim(machine: number, key = `key${this.#keys++}`, ttlSeconds = 30): Promise<boolean> {
    const change = { key, condition: HELD_IF_ABSENT, value: { bytes: Buffer.of(1), ttlSeconds } };
    return (await this.result(this.nodes[machine].change(change))).kind === 'written';
  }

  /** Whether a write, a counter and a queue each work. */
  async data(machine: number): Promise<boolean[]> {
    const node = this.nodes[machine];
    const run = async (call) => (await this.result(node.core.jobs.run(call))).kind;
    const id = String(++this.#keys).padStart(16, '0');
    await run({
      kind: 'add',
      queue: 'q',
      id,
      requestId: id,
      data: Buffer.of(1),
      ttlSeconds: 60,
      delayMs: 0,
      maxAttempts: 1,
    });
    return [
      isReady(node) && (await this.put(node, id)) === 201,
      (await run({ kind: 'increment', key: 'hits', steps: [{ by: 1, ttlSeconds: 60 }] })) === 'counted',
      (await run({ kind: 'take', queue: 'q', leaseId: id, leaseSeconds: 10 })) === 'leased',
    ];
  }

  blocked(machine: number) {
    return this.nodes[machine].core.cluster.listChanger.blocked;
  }
}

/** The first voters crash early, so they miss the lock and the list that allows its TTL. Then the others crash. */
async function afterHiddenLock(size: number): Promise<Voters> {
  const site = await Voters.of(size);
  const minority = (size - 1) / 2;
  site.crash(...site.machines.slice(0, minority));
  expect(await site.claim(size, 'held', HELD_S)).toBe(true);
  site.crash(...site.machines.slice(minority));
  return site;
}

function combinations(size: number) {
  return size === 0 ? [[]] : combinations(size - 1).flatMap((ways) => WAYS.map((way) => [...ways, way]));
}

const ALL = [...combinations(3), ...fc.sample(fc.constantFrom(...combinations(5)), { seed: 1, numRuns: 24 })];
const named = (some) => some.map((ways) => [ways.join(', '), ways]);

test.each(named(ALL.filter((ways) => ways.includes('remembers'))))('the rule holds for: %s', async (_, ways) => {
  const site = await afterHiddenLock(ways.length);
  const witness = ways.indexOf('remembers') + 1;
  for (const machine of site.machines) site.bringBack(machine, ways[machine - 1]);
  const expectNoSecondHolder = async () => {
    for (const { address } of site.world.nodes)
      expect(await site.claim(Number(address.host.split('.')[3]), 'held')).toBe(false);
  };
  await site.run(90);
  const { data, locks } = judgeRestart(ways);
  await expectNoSecondHolder();
  expect([...(await site.data(witness)), await site.claim(witness)]).toEqual([data, data, data, locks]);

  for (const machine of site.machines) if (ways[machine - 1] === 'missing') site.bringBack(machine);
  await site.run(90);
  await expectNoSecondHolder();
  expect(await site.data(witness)).toEqual([true, true, true]);
  const hasProof = judgeRestart(ways.map((way) => (way === 'missing' ? 'remembers' : way))).locks;
  expect(site.blocked(witness)?.missing === undefined).toBe(hasProof);
  if (!hasProof) expect(site.nodes[witness].core.cluster.listChanger.beginNow()).toBe(true);
  await site.run(hasProof ? HELD_S : 2);
  expect(await site.claim(witness, 'held')).toBe(true);
});

test.each(named(combinations(3).filter((ways) => !ways.includes('remembers') && judgeRestart(ways).data)))(
  'a new cluster starts if no node knows the old one: %s',
  async (_, ways) => {
    const site = await afterHiddenLock(3);
    const { id } = site.nodes[1].self.identity;
    for (const machine of site.machines) site.bringBack(machine, ways[machine - 1]);
    await site.run(15);
    const machine = ways.findIndex((way) => way !== 'missing') + 1;
    expect(site.nodes[machine].self.identity.id).not.toBe(id);
    expect([...(await site.data(machine)), await site.claim(machine)]).toEqual([true, true, true, true]);
  },
);

describe('without proof', () => {
  test.each([
    ['missing', 'wiped', /old data directory of n3;/],
    ['wiped', 'wiped', /too many data directories were lost;/],
  ])('a non-voter gives no reason of its own, if the others are %s and %s', async (third, second, reason) => {
    const site = await Voters.of(3);
    site.crash(1, 2, 3);
    for (const [at, way] of ['remembers', second, third].entries()) site.bringBack(at + 1, way);
    await site.run(90);
    const learner = site.start('learner', 4, { seeds: [1], config: { inbound: 'true' }, disk: new SimDisk() });
    learner.core.cluster.roster.become({ learner: true });
    await site.run(30);
    expect(blockedText(site.blocked(1))).toMatch(reason);
    expect(blockedText(learner.core.cluster.listChanger.blocked)).toMatch(/an unknown holder;/);
  });

  test('the block names the missing voter, survives restarts, and ends when that voter returns', async () => {
    const site = await Voters.of(3);
    site.crash(1, 2, 3);
    site.bringBack(1);
    site.bringBack(2, 'wiped');
    await site.run(90);
    site.crash(1, 2);
    for (const machine of [1, 2]) site.bringBack(machine);
    await site.run(90);
    expect([site.blocked(1), await site.claim(2)]).toEqual([{ seconds: 60, missing: ['n3'] }, false]);
    site.bringBack(3);
    await site.run(10);
    expect([site.blocked(1), await site.claim(2)]).toEqual([undefined, true]);
  });

  test.each(['wiped', 'replaced'])('a running voter keeps its values beside two %s voters', async (way) => {
    const site = await Voters.of(3);
    await site.put(site.nodes[1], 'kept');
    site.crash(2, 3);
    for (const machine of [2, 3]) site.bringBack(machine, way);
    await site.run(10);
    expect(site.world.nodes.map((node) => isReady(node) && node.get('kept') !== undefined)).toEqual([true, true, true]);
    await site.run(90);
    expect([...(await site.data(2)), await site.claim(2)]).toEqual([true, true, true, false]);
  });

  test.each(['wiped', 'replaced'].flatMap((way) => [true, false].map((startAlone) => [way, startAlone])))(
    'locks stop when a voter that remembers meets a %s one that started first (alone: %s)',
    async (way, startAlone) => {
      const site = await afterHiddenLock(3);
      site.config = { startAlone };
      site.bringBack(2, way);
      await site.run(10);
      site.bringBack(1);
      await site.run(90);
      expect([...(await site.data(1)), await site.claim(1, 'held'), await site.claim(2, 'held')]).toEqual([
        true,
        true,
        true,
        false,
        false,
      ]);
      site.bringBack(3);
      await site.run(90);
      expect(await site.claim(1, 'held')).toBe(false);
      await site.run(HELD_S);
      expect(await site.claim(1, 'held')).toBe(true);
    },
  );

  test('locks wait for the last voter to stop, even if a wiped node started alone', async () => {
    const site = await Voters.of(3);
    site.config = { startAlone: true };
    for (const machine of [1, 2]) await site.stop(site.nodes[machine]);
    expect(await site.claim(3, 'held', HELD_S)).toBe(true);
    await site.stop(site.nodes[3]);
    site.bringBack(1, 'wiped');
    await site.run(10);
    site.bringBack(2);
    await site.run(90);
    expect([site.blocked(1)?.missing, await site.claim(2, 'held')]).toEqual([['n3'], false]);
    site.nodes[1].core.cluster.listChanger.beginNow();
    site.bringBack(3);
    await site.run(90);
    expect(await site.claim(2)).toBe(true);
  });

  test('locks stay blocked if the new voter crashes just as it hears of the old list', async () => {
    const site = await afterHiddenLock(3);
    site.config = { startAlone: true };
    site.bringBack(4, 'wiped', 2);
    await site.run(10);
    site.bringBack(1);
    site.disks[4].isHung = true;
    expect(await site.world.runUntil(() => site.blocked(2)?.missing !== undefined, 30_000)).toBe(true);
    await site.run(0.1);
    site.crash(2);
    site.disks[4].isHung = false;
    site.bringBack(4, 'remembers', 2);
    await site.run(90);
    expect([...(await site.data(1)), await site.claim(2, 'held')]).toEqual([true, true, true, false]);
  });

  test('keys from before can still be read and counted', async () => {
    const site = await Voters.of(3);
    const count = async (machine, key, ttlSeconds) => {
      const steps = [{ by: 1, limit: 1, ttlSeconds }];
      const outcome = await site.result(site.nodes[machine].core.jobs.run({ kind: 'increment', key, steps }));
      return outcome.counts?.[0].value ?? outcome.kind;
    };
    await site.put(site.nodes[1], 'plain');
    await site.claim(1, 'long', 120);
    await site.claim(1, 'short', 5);
    await count(1, 'full', 3600);
    await count(1, 'expired', 5);
    site.crash(2, 3);
    for (const machine of [2, 3]) site.bringBack(machine, 'replaced');
    await site.run(150);
    const reads = [];
    for (const key of ['plain', 'long', 'short', 'full', 'expired'])
      reads.push((await site.result(site.nodes[2].readOnQuorum(key))).kind);
    expect(reads).toEqual(['found', 'absent', 'absent', 'found', 'absent']);
    expect([await count(2, 'full', 3600), await count(2, 'expired', 5)]).toEqual([1, 1]);
  });

  test('--remove-dead-after ends the block without an operator', async () => {
    const site = await Voters.of(3, { removeDeadAfterMs: 120_000 });
    site.crash(2, 3);
    for (const machine of [2, 3]) site.bringBack(machine, 'replaced');
    await site.run(100);
    expect(await site.claim(2)).toBe(false);
    await site.run(30);
    expect(await site.claim(2)).toBe(true);
  });

  test('a reused address gives no second holder, during a partition or afterwards', async () => {
    const site = await Voters.of(3);
    site.cut([1, 2]);
    site.crash(2);
    site.bringBack(2, 'remembers', 4);
    site.bringBack(2, 'replaced');
    await site.run(90);
    expect(await site.claim(3, 'held', HELD_S)).toBe(true);
    expect([...(await site.data(1)), await site.claim(1, 'held')]).toEqual([true, true, true, false]);
    site.heal();
    await site.run(120);
    for (const machine of [1, 2, 3, 4]) expect(await site.claim(machine, 'held')).toBe(false);
    await site.run(HELD_S);
    expect(await site.claim(1, 'held')).toBe(true);
  });
});

test('a lock survives if a new node is added to the seeds during a full stop, and starts first', async () => {
  const site = await afterHiddenLock(3);
  site.machines.push(4);
  site.bringBack(4, 'wiped');
  await site.run(10);
  for (const machine of [1, 2, 3]) site.bringBack(machine);
  await site.run(90);
  for (const machine of site.machines) expect(await site.claim(machine, 'held')).toBe(false);
  expect(await site.claim(4)).toBe(true);
  await site.run(HELD_S);
  expect(await site.claim(4, 'held')).toBe(true);
});

test('one of two voters is proof enough, because no list was elected without it', async () => {
  const site = await Voters.of(2);
  expect(await site.claim(1, 'held', HELD_S)).toBe(true);
  // That claim has raised the TTL limit. Until the new list is saved, the voter knows only that it has accepted one.
  await site.run(0.1);
  site.crash(1, 2);
  site.bringBack(1);
  site.bringBack(2, 'wiped');
  await site.run(30);
  expect([await site.claim(2, 'held'), await site.claim(2)]).toEqual([false, true]);
});

test('an outdated node at the address of the last voter waits for that voter', async () => {
  const site = await Voters.of(3);
  for (const machine of [3, 2, 1]) await site.stop(site.nodes[machine]);
  site.bringBack(2, 'remembers', 1);
  site.bringBack(3);
  await site.run(30);
  expect(site.world.nodes.some(isReady)).toBe(false);
  site.bringBack(1, 'remembers', 2);
  await site.run(10);
  expect(await site.claim(3)).toBe(true);
});
