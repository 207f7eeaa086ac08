import type { Job } from './outcome.js';
import { play } from './play.js';
import { endWithParent } from './pool.js';

/** Runs a job sent by the parent process, and sends back the result. Jobs arrive one at a time. */
async function work(job: Job): Promise<void> {
  // Otherwise the IPC channel would keep the event loop alive, and a stuck run would go undetected.
  process.channel?.unref();
  const played = await play(job);
  process.channel?.ref();
  process.send?.(played);
}

endWithParent();
process.on('message', (job: Job) => void work(job));
process.on('disconnect', () => process.exit());
// Ctrl-C goes to the whole process group. Leave it to the parent to stop the workers.
process.on('SIGINT', () => undefined);
