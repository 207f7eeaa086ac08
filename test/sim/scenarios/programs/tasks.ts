import type { Queue, Task } from '../../../../src/client/types.js';
import { chance, pick } from '../random.js';
import { History, timed } from './history.js';
import type { State, Step } from './model.js';
import type { Program } from './program.js';
import { type Action, MODELS, type Subject, TTL_S } from './subject.js';

/** The state of a task is its value, followed by `@` and its worker while it is leased. */
const isWaiting = (state: State): boolean => state !== '' && !state.includes('@');

/** An unanswered attempt of a take may lease a task that no worker gets. The nodes may give it back at any time. */
const STRAY = '@nobody';
const leaseStray: Step = (state) => (isWaiting(state) ? state + STRAY : undefined);
const givenBack = (state: State): State => state.replace(STRAY, '');

function nameOf(state: State): string | undefined {
  if (state === '') return undefined;
  return isWaiting(state) ? 'waiting' : 'running';
}

/** A queue whose two task ids are used again and again. Each id has its own history. */
export function queue(name: string, shareOfFirstId = 0.75): Subject & Record<'add' | 'cancel' | 'clear', Action> {
  const histories = [new History(`${name}.a`), new History(`${name}.b`)] as const;
  const queueOf = ({ client }: Program): Queue => client.queue(name, { lease: TTL_S, maxAttempts: 1000 });
  const anyTask = ({ rng }: Program): History => histories[chance(rng, shareOfFirstId) ? 0 : 1];
  const add: Action = (program) => {
    const history = anyTask(program);
    const value = program.newValue();
    return history.call(
      program,
      `add ${value}`,
      async () => (await queueOf(program).add(value, { id: history.key })).added,
      {
        effect: (state) => state || value,
        fits: (state, isAdded) => isAdded === (state === ''),
      },
    );
  };
  const cancel: Action = (program) => {
    const history = anyTask(program);
    return history.call(program, 'cancel', () => queueOf(program).cancel(history.key), {
      effect: () => '',
      fits: (state, isCancelled) => isCancelled === (state !== ''),
    });
  };
  const clear: Action = async (program) => {
    const ended = await timed(program, `${name} clear`, () => queueOf(program).clear());
    for (const history of histories) history.add(ended, { effect: () => '', repeats: true });
  };
  const get = async (program: Program, history: History): Promise<void> => {
    const ended = await timed(
      program,
      `${history.key} get`,
      async () => (await queueOf(program).get(history.key))?.state,
    );
    const effect: Step = (state) => [state, givenBack(state)].find((each) => nameOf(each) === ended.result);
    if (!ended.hasFailed) history.add(ended, { effect });
  };
  const take: Action = (program) => work(program, queueOf(program), histories);
  return {
    invariant: MODELS.tasks,
    histories,
    read: (program) => Promise.all(histories.map((history) => get(program, history))),
    changes: [add, add, add, add, cancel, cancel, take, take, clear],
    add,
    cancel,
    clear,
  };
}

/** An empty take isn't checked, because a coordinator may learn of a task late. */
async function work(program: Program, jobs: Queue, histories: readonly History[]): Promise<void> {
  const wait = pick(program.rng, [0, 0, 2]);
  let task: Task | undefined;
  const ended = await timed(program, `${jobs.name} take, wait ${wait}`, async () => {
    task = await jobs.take({ wait });
    return task?.text();
  });
  for (const each of histories) {
    if (ended.hasFailed) each.add(ended, { effect: leaseStray, repeats: true });
    else if (ended.mayBeRepeated) each.allow(ended, leaseStray, 4);
  }
  const history = histories.find(({ key }) => key === task?.id);
  if (task === undefined || history === undefined) return;
  const taken = task;
  const value = task.text();
  const leased = `${value}@${program.newValue()}`;
  history.add(ended, { effect: (state) => (givenBack(state) === value ? leased : undefined) });
  await program.pause(100);
  const [ending, after] = chance(program.rng, 0.7) ? (['done', ''] as const) : (['retry', value] as const);
  await history.call(program, `${ending} ${value}`, () => taken[ending](), {
    effect: (state) => (state === leased ? after : state),
    fits: (state, wasHeld) => wasHeld === (state === leased),
  });
}
