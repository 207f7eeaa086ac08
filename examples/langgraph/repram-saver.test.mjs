import { randomUUID } from 'node:crypto';
import { Annotation, Command, DeltaChannel, interrupt, START, StateGraph } from '@langchain/langgraph';
import { deltaChannelHistoryTests, validate } from '@langchain/langgraph-checkpoint-validation';
import { startNode } from 'repram-node';
import { afterAll, describe, expect, test } from 'vitest';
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

describe.each(['async', 'exit'])('keep, with durability %s', (durability) => {
  const TURNS = [1, 2, 3, 4, 5, 6];
  const config = { configurable: { thread_id: 'chat' }, durability };
  const list = () => Annotation({ reducer: (all, more) => [...new Set([...all, ...more])], default: () => [] });
  const graphOf = (said, step, checkpointer) =>
    new StateGraph(Annotation.Root({ said })).addNode('step', step).addEdge(START, 'step').compile({ checkpointer });
  const saver = (prefix = `${randomUUID()}/`) => new RepramSaver(node.client, { prefix, keep: 2 });

  test('bounds a thread whose subgraph is interrupted in every turn', async () => {
    const prefix = `${randomUUID()}/`;
    const graph = graphOf(
      list(),
      graphOf(list(), () => ({ said: [interrupt('next?')] })),
      saver(prefix),
    );
    const counts = [];
    for (const turn of TURNS) {
      await graph.invoke({ said: [] }, config);
      await graph.invoke(new Command({ resume: turn }), config);
      counts.push((await node.client.keys(prefix)).length);
    }
    expect((await graph.getState(config)).values.said).toEqual(TURNS);
    expect(counts.at(-1)).toBe(counts[1]);
  });

  test('spares a subgraph that has its own memory', async () => {
    const inner = graphOf(list(), () => ({}), true);
    let remembered;
    const step = async ({ said }) => {
      if (said === 1 || said === 6) remembered = await inner.invoke({ said: [said] });
      return {};
    };
    const graph = graphOf(Annotation(), step, saver());
    for (const said of TURNS) await graph.invoke({ said }, config);
    expect(remembered.said).toEqual([1, 6]);
  });

  test('spares the history of a DeltaChannel', async () => {
    const said = new DeltaChannel((all, writes) => [...all, ...writes.flat()], { snapshotFrequency: 4 });
    const graph = graphOf(said, () => ({}), saver());
    for (const turn of TURNS) await graph.invoke({ said: [turn] }, config);
    expect((await graph.getState(config)).values.said).toEqual(TURNS);
  });
});
