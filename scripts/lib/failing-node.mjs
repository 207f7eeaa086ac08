// Runs the built `repram-node`, and kills a process when a migration reaches a given point:
//   node scripts/lib/failing-node.mjs FAILPOINT [repram-node options]
// FAILPOINT is a file written by failpoint.ts, with the name of the point on the first line and the pid to kill on the second.
// The file is deleted before the kill, so each failpoint fires once. Without the file, the node runs normally.
import { readFileSync, rmSync } from 'node:fs';
import { startNodeWith } from '../../dist/node/cli/node.js';
import { processIo } from '../../dist/node/cli/process-io.js';
import { runCli } from '../../dist/node/cli/program.js';

const [failpoint, ...args] = process.argv.slice(2);

function read() {
  try {
    return readFileSync(failpoint, 'utf8').split('\n');
  } catch {
    return [];
  }
}

async function reached(point) {
  process.stderr.write(`reached: ${point}\n`);
  const [wanted, pid] = read();
  if (wanted !== point) return;
  rmSync(failpoint);
  try {
    process.kill(Number(pid), 'SIGKILL');
  } catch {
    // The process has already exited.
  }
  // If the node killed itself, don't run any further while the signal is delivered.
  if (Number(pid) === process.pid) await new Promise(() => undefined);
}

const io = Object.assign(processIo(), { startNode: (config) => startNodeWith(config, { reached }) });
process.exit(await runCli(args, io));
