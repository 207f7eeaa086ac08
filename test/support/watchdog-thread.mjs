// Kills this process if the heartbeats from watchdog.ts stop.
import { writeSync } from 'node:fs';
import { parentPort } from 'node:worker_threads';

const TICK_MS = 1000;

let watched = { name: '', limitMs: Infinity };
/** Counted in ticks, so that the time during which the process is suspended doesn't count. */
let silentMs = 0;

parentPort?.on('message', (message) => {
  silentMs = 0;
  if (message !== 'heartbeat') watched = message;
});

setInterval(() => {
  silentMs += TICK_MS;
  if (silentMs <= watched.limitMs) return;
  try {
    // process.stderr would wait for the blocked main thread.
    writeSync(2, `${watched.name} blocked the event loop for ${silentMs / 1000} s; killing its process\n`);
  } finally {
    process.kill(process.pid, 'SIGKILL');
  }
}, TICK_MS);
