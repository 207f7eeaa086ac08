import { compareVersions } from '../../support/history/version-order.js';
import type { SimNode } from '../world/node.js';
import type { World } from '../world/world.js';
import { AFTER_FAULTS_MS, Buggify, EQUAL_AFTER_FAULTS_MS } from './buggify.js';
import { reached, SimCluster } from './cluster.js';
import { drawWorld } from './drawn.js';
import { between, wholeBetween } from './random.js';
import type { Scenario } from './scenario.js';
import { CARRIED_MS } from './tree.js';
import { ANSWERED_MS, expectStatus, Workload } from './workload.js';

const KEYS = 60;
const TRUE_ANSWERS = 'a small transient reads and lists what the members have';

export const treeSmall: Scenario = {
  name: 'tree-small',
  summary:
    'like tree-faults, but the transients are smaller than the data; at rest, they read, list and write as usual',
  world: drawWorld,
  play: async (world, oracle) => {
    const rng = world.fork('plan');
    const cluster = new SimCluster(world, { seeds: 3 });
    cluster.add(wholeBetween(rng, 3, 5));
    const laptops = [2000, 5000, 20_000].flatMap((most) =>
      cluster.addTransients(1, 'default', { maxStorageBytes: wholeBetween(rng, most / 2, most) }),
    );
    const workload = new Workload(world, { perSecond: between(rng, 5, 15), keys: KEYS, hosts: () => cluster.nodes });
    const faults = new Buggify(world, cluster, { perSecond: 0.8 });
    await cluster.startAll();
    workload.start();
    await reached(world, 'a transient becomes a cache', () => cluster.transients.some(isCache), 60_000);
    faults.start();
    await world.run(between(rng, 30_000, 60_000));
    workload.stop();
    await faults.stop();
    await oracle.atRest({ withinMs: AFTER_FAULTS_MS, equalWithinMs: EQUAL_AFTER_FAULTS_MS + CARRIED_MS });
    // The faults may have replaced most voters for good, which needs an operator.
    const stuck = world.members.find(({ core }) => core.state.now.isCutOff);
    stuck?.process.input(() => stuck.begin());
    // Lets the short TTLs pass, so that nothing expires during the comparison.
    await world.run(61_000);
    for (const laptop of cluster.transients) await expectTrueAnswers(world, laptop);
    await expectStatus(world, laptops, 201, 'at rest');
  },
};

function isCache({ core }: SimNode): boolean {
  return core.state.now.isCache;
}

async function expectTrueAnswers(world: World, { id, core }: SimNode): Promise<void> {
  const [member] = world.members;
  const { lookups } = core.cluster.calls;
  let isDone = false;
  const check = async (): Promise<void> => {
    const page = await lookups.keys({ prefix: '', limit: KEYS + 1 });
    const listed = page.kind === 'listed' ? page.keys.join() : page.why;
    if (listed !== member?.core.store.keys({}).keys.join()) world.violated(TRUE_ANSWERS, `${id} lists ${listed}`);
    const reads = Array.from({ length: KEYS }, async (_, at) => {
      const key = `default/k${at}`;
      const read = await lookups.find(key);
      const held = member?.core.store.get(key);
      const isSame = read.kind === 'found' && held && compareVersions(read.entry.version, held.version) === 0;
      if (held ? !isSame : read.kind !== 'absent') world.violated(TRUE_ANSWERS, `${id} reads ${key} as ${read.kind}`);
    });
    await Promise.all(reads);
    isDone = true;
  };
  void check();
  await reached(world, TRUE_ANSWERS, () => isDone, ANSWERED_MS);
}
