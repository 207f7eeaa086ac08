// A work queue. If a worker dies or a task throws, the task runs again. Run several copies at once.
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'repram-node/client';

const jobs = connect().queue('jobs', { lease: '5s' });
for (const text of process.argv.slice(2)) await jobs.add(text);

async function run(task) {
  console.log('started', task.text());
  await sleep(200, undefined, { signal: task.signal });
  console.log('done', task.text());
}

// A real worker would stop on SIGTERM. This one stops when no work is left.
const stop = new AbortController();
async function stopWhenEmpty() {
  while (!stop.signal.aborted) {
    await sleep(200);
    const { waiting, running, delayed } = await jobs.stats();
    if (waiting + running + delayed === 0) stop.abort();
  }
}

await Promise.all([jobs.work(run, { signal: stop.signal }), stopWhenEmpty()]);
