import { execFileSync, spawnSync } from 'node:child_process';
import { relative, resolve } from 'node:path';
import { withFolder } from '../../scripts/lib/folder.js';
import { type Kind, kindOf } from '../../scripts/live-wire-compat/cluster/nodes.js';

/** Returns the commit that a git revision names, or `undefined` if the text is no revision. */
export function commitOf(revision: string): string | undefined {
  const args = ['rev-parse', '--verify', '--quiet', '--short=8', '--end-of-options', `${revision}^{commit}`];
  const { status, stdout } = spawnSync('git', args, { encoding: 'utf8' });
  return status === 0 ? stdout.trim() : undefined;
}

export interface Build extends Kind {
  /** The absolute paths of the executable and of the JavaScript client for Node.js. */
  readonly cli: string;
  readonly client: string;
}

/** Builds a commit in a temporary folder, or the working tree if there is no commit. */
export function withBuild<T>(commit: string | undefined, use: (build: Build) => Promise<T>): Promise<T> {
  const build = (folder: string, program: string, ...args: readonly string[]): Promise<T> => {
    process.stderr.write(`building ${commit ?? 'the working tree'}\n`);
    execFileSync(program, args, { stdio: ['ignore', 'ignore', 'inherit'] });
    const cli = resolve(folder, 'dist/node/cli/main.js');
    const client = resolve(folder, 'dist/client/node.js');
    return use({ ...kindOf(`node ${relative('.', cli)}`), cli, client });
  };
  if (commit === undefined) return build('.', process.execPath, 'scripts/build.mjs');
  return withFolder((folder) => build(folder, 'scripts/build-revision.sh', commit, folder), resolve('build'));
}
