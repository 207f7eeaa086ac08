// The JavaScript program of the `machines` drill. It prints "ok" after each round, or what went wrong.
// program.py does the same. Neither retries a call, and both take their settings from the environment.
import { setTimeout as delay } from 'node:timers/promises';
import { type Claim, connect } from '../../../src/client/node.js';

const PAUSE_MS = 100;

const repram = connect();
let claim: Claim | undefined;
let count: number | undefined;

async function writeAndRead(text: string): Promise<void> {
  await repram.put('javascript/note', text);
  const read = await repram.get('javascript/note');
  if (read !== text) throw new Error(`wrote ${text}, but read ${read}`);
}

async function countOnce(): Promise<void> {
  const before = count;
  // If the call throws, it may still have counted.
  count = undefined;
  count = (await repram.increment('javascript/count')).value;
  if (before !== undefined && count !== before + 1) throw new Error(`counted from ${before} to ${count}`);
}

async function holdLock(): Promise<void> {
  claim ??= await repram.claim('javascript/lock');
  const { signal } = claim;
  if (signal.aborted) claim = undefined;
  signal.throwIfAborted();
}

for (let round = 0; ; round += 1) {
  try {
    await writeAndRead(`round ${round}`);
    await countOnce();
    await holdLock();
    process.stdout.write('ok\n');
  } catch (error) {
    process.stdout.write(`${JSON.stringify(String(error))}\n`);
  }
  await delay(PAUSE_MS);
}
