// The JavaScript program of `--only failover`. It answers each `FailoverOrder`. `client.py` does the same in Python.
import { randomUUID } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import type { Claim, Repram } from '../../src/client/types.js';
import type { ClientSetup, FailoverOrder } from '../clients/orders.js';
import { connectRepram, TASK } from '../jobs/systems.js';

/** Prepares a call or opens a wait. Returns the part that is timed. */
type Step = (own: Repram, key: string) => Promise<() => Promise<unknown>>;

const HELD_CLAIMS = 10;
/** A default claim renews this often. The held claims are spread over that time. */
const RENEWAL_MS = 5000;
const RETRY_MS = 20;

const { ports, survivors = [], transport } = JSON.parse(process.argv[2] ?? '') as ClientSetup;
const other = await connectRepram(survivors, 0);
const prefix = randomUUID();
/** Emits the keys that the watch and the worker receive. */
const arrivals = new EventEmitter();
const failure = new AbortController();
const failed = once(failure.signal, 'abort');
const sample: Record<string, number> = {};
/** When each kind's current pause started. */
const pausedSince = new Map<string, number>();
const held: Claim[] = [];

function waiting(wait: Promise<unknown>, provide: () => Promise<unknown>): () => Promise<unknown> {
  wait.catch(() => undefined);
  return () => Promise.all([wait, provide()]);
}

async function lock(own: Repram, key: string): Promise<void> {
  await (await own.claim(key)).release();
}

const CALLS: Readonly<Record<string, Step>> = {
  get: async (own, key) => () => own.get(key),
  put: async (own, key) => () => own.put(key, TASK),
  update: async (own, key) => () => own.update(key, () => TASK),
  increment: async (own, key) => () => own.increment(key),
  claim: async (own, key) => () => lock(own, key),
  add: async (own) => () => own.queue(`${prefix}-add`).add(TASK),
  async take(own) {
    await other.queue(`${prefix}-take`).add(TASK);
    return async () => {
      const task = await own.queue(`${prefix}-take`).take({ wait: 5 });
      if (!(await task?.done())) throw new Error('the task was not finished');
    };
  },
};

const WAITS: Readonly<Record<string, Step>> = {
  value: async (own, key) => waiting(own.wait(key), () => other.put(key, TASK)),
  watch: async (_, key) => waiting(once(arrivals, key), () => other.put(key, TASK)),
  worker: async (_, key) => waiting(once(arrivals, key), () => other.queue(`${prefix}-worker`).add(key)),
  async turn(own, key) {
    const claim = await other.claim(key);
    return waiting(lock(own, key), () => claim.release());
  },
  async outcome(own) {
    const name = `${prefix}-outcome`;
    await other.queue(name).add(TASK, { resultTtl: 600 });
    const task = await other.queue(name).take({ wait: 5 });
    if (task === undefined) throw new Error('the task was not handed out');
    return waiting(own.queue(name).wait(task.id), () => task.done());
  },
};

function noteError(kind: string, error: unknown): void {
  sample[`${kind}.threw`] = (sample[`${kind}.threw`] ?? 0) + 1;
  if (sample[`${kind}.threw`] === 1) process.stderr.write(`  ${kind} threw ${error}\n`);
}

function endPause(kind: string): void {
  const ms = performance.now() - (pausedSince.get(kind) as number);
  if (failure.signal.aborted) sample[kind] = Math.max(sample[kind] ?? 0, ms);
  pausedSince.delete(kind);
}

/** The failure interrupts the pause between calls, so every kind of call hits it at once. */
async function repeat(kind: string, step: Step, own: Repram): Promise<never> {
  for (let count = 0; ; count++) {
    const interruptions = failure.signal.aborted ? [] : [failed];
    try {
      const finish = await step(own, `${prefix}/${kind}/${count}`);
      if (!pausedSince.has(kind)) {
        await Promise.race([delay(500 + 1000 * Math.random()), ...interruptions]);
        pausedSince.set(kind, performance.now());
      }
      await finish();
      endPause(kind);
    } catch (error) {
      noteError(kind, error);
      await delay(RETRY_MS);
    }
  }
}

async function listen(kind: string, own: Repram): Promise<void> {
  if (kind === 'watch') {
    for await (const { key } of own.watch(`${prefix}/watch/`, { existing: true })) arrivals.emit(key);
  } else if (kind === 'worker') {
    const onError = (error: unknown): void => noteError(kind, error);
    await own.queue(`${prefix}-worker`).work((task) => arrivals.emit(task.text()), { onError });
  } else if (kind in CALLS && transport === 'sessions') {
    // At this rate, only a wait keeps a session open.
    await own.wait(`${prefix}/never`);
  }
}

/** Each kind has its own client, or the first to notice the failure would move the others. */
async function start(): Promise<void> {
  const connect = () => connectRepram(ports, 0, transport === 'http' ? { WebSocket: false } : {});
  for (const [kind, step] of Object.entries({ ...CALLS, ...WAITS })) {
    const own = await connect();
    listen(kind, own).catch((error: unknown) => noteError(kind, error));
    void repeat(kind, step, own);
  }
  while (held.length < HELD_CLAIMS) {
    held.push(await (await connect()).claim(`${prefix}/held/${held.length}`));
    await delay(RENEWAL_MS / HELD_CLAIMS);
  }
}

async function observe(seconds: number): Promise<void> {
  failure.abort();
  await delay(1000 * seconds);
  for (const kind of pausedSince.keys()) endPause(kind);
  sample['lost'] = held.filter(({ signal }) => signal.aborted).length;
}

for await (const line of createInterface({ input: process.stdin })) {
  const order = JSON.parse(line) as FailoverOrder;
  await (order.phase === 'start' ? start() : observe(order.seconds));
  process.stdout.write(`${JSON.stringify(sample)}\n`);
}
process.exit();
