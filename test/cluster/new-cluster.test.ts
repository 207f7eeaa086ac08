import { expect, onTestFinished, test } from 'vitest';
import { connect } from '../../src/client/node.js';
import { ProcessCluster } from '../support/process-cluster.js';

test("an increment counts once if its node freezes in the cluster's first second", async () => {
  const cluster = new ProcessCluster();
  onTestFinished(() => cluster.stop());
  await cluster.start(3);
  const repram = connect(cluster.nodes.map(({ url }) => url));
  onTestFinished(() => repram.close());
  await repram.increment('visits');
  cluster.node(0).signal('SIGSTOP');
  expect(await repram.increment('visits')).toMatchObject({ value: 2 });
});
