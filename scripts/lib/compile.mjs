// Compiles the tools and the simulator, which run from build/.
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { COMPILER, modifiedMs, newestMs, ROOT, run, stamp } from './prepare.mjs';

const WAIT_MS = 50;

/** The sources that tsconfig.<name>.json compiles into build/<name>. */
const PROJECTS = {
  tools: ['src', 'scripts', 'bench', 'test/support/history', 'test/support/ports.ts'],
  sim: ['src', 'test/sim', 'test/support', 'scripts/lib'],
};

/**
 * Compiles a project if it is out of date, and returns the path of its entry point. A lock keeps other processes from
 * reading half-written files.
 */
export function compile(project, entry) {
  const output = join(ROOT, 'build', project);
  const compiled = join(output, '.compiled');
  const path = join(output, entry);
  const isDue = () => !existsSync(path) || newestSourceMs(project) > modifiedMs(compiled);
  if (!isDue()) return path;
  const lock = join(output, '.compiling');
  try {
    mkdirSync(output, { recursive: true });
    take(lock);
  } catch (error) {
    process.stderr.write(`cannot compile into build/${project} because the folder is not writable: ${error.message}\n`);
    process.exit(1);
  }
  // A failing step exits the process, so a `finally` block would not run.
  process.on('exit', () => rmSync(lock, { force: true }));
  if (isDue()) {
    const startedAt = new Date();
    run(process.execPath, [COMPILER, '-p', join(ROOT, `tsconfig.${project}.json`)]);
    stamp(compiled, startedAt);
  }
  rmSync(lock, { force: true });
  return path;
}

function newestSourceMs(project) {
  const sources = [...PROJECTS[project], 'tsconfig.base.json', `tsconfig.${project}.json`];
  return Math.max(...sources.map((source) => newestMs(join(ROOT, source))));
}

/** Acquires the lock, waiting for as long as a live process holds it. */
function take(lock) {
  for (;;) {
    try {
      return writeFileSync(lock, String(process.pid), { flag: 'wx' });
    } catch (error) {
      if (error.code !== 'EEXIST') throw error;
    }
    if (holderLives(lock)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, WAIT_MS);
    else rmSync(lock, { force: true });
  }
}

function holderLives(lock) {
  try {
    process.kill(Number(readFileSync(lock, 'utf8')), 0);
    return true;
  } catch (error) {
    return error.code === 'EPERM';
  }
}
