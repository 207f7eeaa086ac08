import { randomUUID } from 'node:crypto';
import { deltaChannelHistoryTests, validate } from '@langchain/langgraph-checkpoint-validation';
import { startNode } from 'repram-node';
import { afterAll } from 'vitest';
import { RepramSaver } from './repram-saver.mjs';

const node = await startNode({
  network: 'private',
  host: '127.0.0.1',
  httpPort: 0,
  logLevel: 'error',
});
await node.ready;
afterAll(() => node.stop());

const initializer = {
  checkpointerName: 'RepramSaver',
  createCheckpointer: () => new RepramSaver(node.client, { prefix: `${randomUUID()}/` }),
};
validate(initializer);
deltaChannelHistoryTests(initializer);
