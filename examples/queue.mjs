// A work queue: each task is done once, and if a worker dies, another takes over its task. Run several copies at once.
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'repram-node/client';

const repram = connect();
for (const task of process.argv.slice(2)) await repram.create(`queue/${task}`, task);

async function work(task, signal) {
  console.log('started', task);
  await sleep(200, undefined, { signal });
  console.log('done', task);
}

for (let tasks = await repram.keys('queue/'); tasks.length > 0; tasks = await repram.keys('queue/')) {
  for (const key of tasks) {
    const claim = await repram.claim(`claims/${key}`, { ttl: '5s', wait: 0 });
    // Another worker may have finished the task since we listed it.
    const task = claim && (await repram.get(key, { quorum: true }));
    if (task !== undefined) {
      await work(task, claim.signal);
      await repram.delete(key);
    }
    await claim?.release();
  }
  await sleep(200);
}
