import { beforeEach, expect, it } from 'vitest';
import { ClusterMemory } from '../../../../src/gossip/formation/memory.js';
import { NO_IDENTITY } from '../../../../src/gossip/peers/identity.js';
import type { Self } from '../../../../src/gossip/peers/self.js';
import { ClusterBench, IDENTITY, infoOf, SELF } from '../../../support/cluster-bench.js';
import { entryOf, FakeClusterFile, FakeSeeds, meet } from '../../../support/formation.js';
import { RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const SETTINGS = { network: 'private', seeds: '' };

let log: RecordingLog;
let self: Self;
let file: FakeClusterFile;
let memory: ClusterMemory;

beforeEach(() => {
  log = new RecordingLog();
  self = { ...SELF, identity: IDENTITY, cluster: 'blue' };
  file = new FakeClusterFile();
  memory = new ClusterMemory(log, self, file, SETTINGS);
});

const written = (): string[] => file.writes.map(({ members }) => members.map(({ id }) => id).join());

/** Saves each member list without waiting in between, then waits for the writes. */
async function save(...lists: readonly (readonly string[])[]): Promise<void> {
  for (const ids of lists) memory.save(() => ids.map((id) => entryOf(id)));
  await new VirtualClock().run(0);
}

it('writes the record only when it has changed', async () => {
  await save(['a']);
  await save(['a']);
  expect(file.writes).toEqual([
    { identity: IDENTITY, name: 'blue', ...SETTINGS, enclave: 'default', members: [entryOf('a')] },
  ]);
  await save(['a', 'b']);
  expect(written()).toEqual(['a', 'a,b']);
});

it('writes nothing before the node has an identity', async () => {
  self.identity = NO_IDENTITY;
  await save(['a']);
  expect(written()).toEqual([]);
});

it('writes only the latest of the records that arrive during a write', async () => {
  await save(['a'], ['b'], ['c']);
  expect(written()).toEqual(['a', 'c']);
});

it('warns once about an unwritable disk, and retries after each round until the write succeeds', async () => {
  const bench = new ClusterBench({ start: { seeds: new FakeSeeds('a'), file } });
  const rounds = async (count: number): Promise<number> => {
    const before = file.writes.length;
    for (let round = 0; round < count; round++) {
      bench.cluster.formation.look();
      await bench.clock.run(0);
    }
    return file.writes.length - before;
  };
  file.fault = 'the disk is full';
  await meet(bench.cluster.members, infoOf('a'));
  await bench.clock.run(0);
  await rounds(1);
  expect(await rounds(3)).toBe(3);
  file.fault = undefined;
  expect([await rounds(3), written().at(-1)]).toEqual([1, 'a']);
  expect(bench.log.lines.filter(({ level }) => level === 'warn')).toMatchObject([
    { message: expect.stringContaining('cannot save the member list'), fields: { reason: 'the disk is full' } },
  ]);
  bench.cluster.life.stop();
});

it('warns again if the disk fails a second time', async () => {
  for (const [id, fault] of Object.entries({ a: 'full', b: undefined, c: 'full' })) {
    file.fault = fault;
    await save([id]);
  }
  expect(log.messages('warn')).toHaveLength(2);
});

it.each([
  ['blue', 'blue', true],
  [undefined, 'blue', true],
  ['blue', undefined, true],
  ['blue', 'green', false],
])('--cluster changes from %s to %s; keeps the saved cluster: %s', (name, cluster, isKept) => {
  const former = { identity: IDENTITY, name, ...SETTINGS, enclave: 'default', members: [] };
  const restarted = new ClusterMemory(
    log,
    { ...SELF, ...(cluster && { cluster }) },
    new FakeClusterFile(former),
    SETTINGS,
  );
  expect(restarted.former).toBe(isKept ? former : undefined);
});

it('forgets the saved cluster if --network has changed', () => {
  const former = { identity: IDENTITY, ...SETTINGS, network: 'public', enclave: 'default', members: [] };
  expect(new ClusterMemory(log, self, new FakeClusterFile(former), SETTINGS).former).toBeUndefined();
});
