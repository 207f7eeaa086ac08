import type { JobCall } from '../../../../src/jobs/calls.js';
import type { ContenderAnswer, OnAnswer } from '../../world/contenders.js';
import type { SimNode } from '../../world/node.js';
import type { World } from '../../world/world.js';
import { serve } from '../jobs/callers.js';

const TTL_S = 30;
const HOLD_S = 5;
/** Longer than any timeout of a node. */
const ANSWER_MS = 30_000;

/** Runs the world until the promise resolves. Returns `undefined` if that takes too long. */
export async function answerTo<T>(world: World, pending: Promise<T>): Promise<T | undefined> {
  let answer: { readonly value: T } | undefined;
  void pending.then((value) => {
    answer = { value };
  });
  await world.runUntil(() => answer !== undefined, ANSWER_MS);
  return answer?.value;
}

/** Makes each kind of call once through the node, on fresh keys. Describes the calls that failed. */
export async function failingCalls(world: World, node: SimNode): Promise<readonly string[]> {
  const { contenders, clients } = world;
  const id = `probe${clients.writes.size}`.padEnd(16, '-');
  const key = `${node.enclave}/${id}`;
  const value = async (call: (onAnswer: OnAnswer) => void) => (await new Promise<ContenderAnswer>(call)).outcome;
  const job = (call: JobCall) =>
    new Promise<string>((resolve) => node.process.input(async () => resolve((await serve(node, call)).outcome.kind)));
  const task = { id, requestId: id, data: Buffer.from(id), ttlSeconds: TTL_S, delayMs: 0, maxAttempts: 1 };
  const steps = [{ by: 1, ttlSeconds: TTL_S }];
  const added = job({ kind: 'add', queue: id, ...task });
  const calls = [
    ['write', 'done', value((then) => contenders.put(node, key, TTL_S, then))],
    ['quorum read', 'read', value((then) => contenders.readOnQuorum(node, `${key}unused`, then))],
    ['claim', 'done', value((then) => contenders.create(node, `${key}lock`, HOLD_S, then))],
    ['increment', 'counted', job({ kind: 'increment', key: `counter/${id}`, steps })],
    ['add', 'added', added],
    ['take', 'leased', added.then(() => job({ kind: 'take', queue: id, leaseId: id, leaseSeconds: HOLD_S }))],
  ] as const;
  const failed: string[] = [];
  for (const [name, expected, pending] of calls) {
    const outcome = await answerTo<string>(world, pending);
    if (outcome !== expected) failed.push(`${name} (${outcome ?? 'no answer'})`);
  }
  return failed;
}
