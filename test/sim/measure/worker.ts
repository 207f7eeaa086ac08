import { parentPort, workerData } from 'node:worker_threads';
import { measure } from './catalogue.js';
import type { Job } from './results.js';

/** Worker thread entry point: runs one job. */
parentPort?.postMessage(await measure(workerData as Job));
