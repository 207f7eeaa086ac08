import { SimDisk } from './node.js';
import { Site } from './site.js';

export const queue = 'jobs';
let ids = 0;
export const newId = () => String(++ids).padStart(16, '0');
export const adding = (id, more = {}) => ({
  ...{ kind: 'add', queue, id, requestId: newId(), data: Buffer.from(id) },
  ...{ ttlSeconds: 3600, delayMs: 0, maxAttempts: 2, ...more },
});
/** Adds a task with a generated id. */
export const generating = (more = {}, id = newId()) => adding(id, { requestId: id, ...more });
export const taking = (leaseSeconds = 10, leaseId = newId()) => ({ kind: 'take', queue, leaseId, leaseSeconds });
export const counting = (step = {}) => ({
  kind: 'increment',
  key: 'hits',
  steps: [{ by: 1, ttlSeconds: 30, ...step }],
});
/** Returns the task that a take has got. With the take, it also has what a worker's calls need. */
export const taskIn = ({ kind, ...task }, { queue, leaseId } = {}) =>
  kind === 'leased' ? { ...task, queue, leaseId } : undefined;
export const times = (count, make) => Array.from({ length: count }, (_, index) => make(index));

export async function cluster(size, configOf = () => ({})) {
  const site = new Site();
  const machines = times(size, (index) => index + 1);
  const disks = machines.map(() => new SimDisk());
  const optionsOf = (machine) => ({
    seeds: [1, 2].slice(0, size),
    disk: disks[machine - 1],
    config: configOf(machine),
  });
  const nodes = await site.startAll('n', machines, optionsOf);
  const voters = nodes[0].core.cluster.listChanger.list.voters.map(({ id }) => nodes.find((node) => node.id === id));
  const run = (call, node = nodes.at(-1)) => site.result(node.core.jobs.run(call));
  const take = async (node = undefined, call = taking()) => taskIn(await run(call, node), call);
  const asked = [];
  site.world.observe({ asked: (_, { op }) => ['vote', 'job'].includes(op) && asked.push(op) });
  const restart = (node) => site.start(node.id, Number(node.id.slice(1)), optionsOf(Number(node.id.slice(1))));
  return { site, world: site.world, nodes, voters, run, take, asked, restart };
}
