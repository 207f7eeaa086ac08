import { existsSync, renameSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';

/** This relative path works because tools and tests run from the repository root. */
const PROGRAM = resolve('scripts/lib/failing-node.mjs');

/**
 * Makes a node kill a process (itself or another) once, at a given point in a migration. Each point has a name, such as
 * `after checkpoint CatchUp`. The names come from the `reached` calls in `src/operations/migration`.
 */
export class Failpoint {
  readonly #path: string;

  /** @param path the control file, which must not exist yet */
  constructor(path: string) {
    this.#path = path;
  }

  /** The `command` for a `NodeProcess` that obeys this failpoint. */
  get command(): readonly string[] {
    return [process.execPath, PROGRAM, this.#path];
  }

  /** Kills process `pid` the next time the node reaches `point`. */
  arm(point: string, { pid }: { readonly pid: number }): void {
    if (!Number.isSafeInteger(pid) || pid <= 1) throw new RangeError(`invalid pid to kill: ${pid}`);
    // Replace the file atomically, because the node may be reading it.
    writeFileSync(`${this.#path}.new`, `${point}\n${pid}`);
    renameSync(`${this.#path}.new`, this.#path);
  }

  /** True from `arm` until the node reaches the point. */
  get isArmed(): boolean {
    return existsSync(this.#path);
  }
}
