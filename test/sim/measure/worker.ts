import { parentPort, workerData } from 'node:worker_threads';
import { type Job, measure } from './catalogue.js';

/** Worker thread entry point: runs one job. */
parentPort?.postMessage(await measure(workerData as Job));
