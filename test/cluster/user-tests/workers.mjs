// The documented recipe for node:cluster. Each worker also tries to start nodes of its own.
import cluster from 'node:cluster';
import { once } from 'node:events';
import { startTestNode } from 'repram-node';
import { connect } from 'repram-node/client';

if (cluster.isPrimary) {
  const node = await startTestNode();
  const workers = [1, 2].map(() => cluster.fork({ REPRAM_URL: node.url }));
  const reports = await Promise.all(workers.map(async (worker) => (await once(worker, 'message'))[0]));
  for (const worker of workers) worker.process.kill();
  await node.stop();
  process.stdout.write(JSON.stringify(reports));
} else {
  const holds = (await connect().claim('nightly', { wait: 0 })) !== undefined;
  const { port } = await startTestNode();
  const error = await startTestNode({ httpPort: port }).catch(String);
  process.send({ holds, port, error });
}
