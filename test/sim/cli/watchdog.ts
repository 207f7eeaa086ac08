// Kills this process when its parent is gone. Uses SIGKILL because the main thread may be stuck and unable to react to
// anything else.
import { workerData } from 'node:worker_threads';

const CHECK_MS = 500;

setInterval(() => {
  if (process.ppid !== workerData) process.kill(process.pid, 'SIGKILL');
}, CHECK_MS);
