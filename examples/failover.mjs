// A task returns its result although the node in use is killed. The example starts its own three nodes.
import { once } from 'node:events';
import { connect } from 'repram-node/client';
import { startCluster } from './local-cluster.mjs';

const { nodes, addresses } = await startCluster();
const jobs = connect(addresses.map((address) => `http://${address}`)).queue('products');

const { id } = await jobs.add({ a: 6, b: 7 }, { resultTtl: '10m' });
console.log('added a task: 6 * 7');

const task = await jobs.take({ wait: '30s' });
nodes[0].kill('SIGKILL');
await once(nodes[0], 'exit');
console.log('killed the node that the worker was using');

const { a, b } = task.json();
await task.done(a * b);

const { result } = await jobs.wait(id);
console.log(`result: ${result.json()}`);
process.exit();
