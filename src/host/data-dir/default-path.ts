import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { isAbsolute, join } from 'node:path';
import { orElse } from '../../basics/error.js';
import type { Environment } from '../../network/transport/proxy-variables.js';
import { homeOfUser } from '../../runtime/home.js';
import { hasUuid, isSameMac, looksTheSame, type Machine, tagOf } from './machine.js';
import { canRunBeside, type Owner, readOwner } from './owner-file.js';

const PROGRAM = 'repram-node';

/** Returns the folder that holds the user's default data directories, or `undefined` if the user has no home. */
export function stateFolder(env: Environment, platform: string = process.platform): string | undefined {
  const named = [env['XDG_STATE_HOME'], platform === 'win32' ? env['LOCALAPPDATA'] : undefined];
  const base = named.find((path) => path !== undefined && isAbsolute(path));
  if (base !== undefined) return join(base, PROGRAM);
  const home = env['HOME'] || homeOfUser();
  // A sandbox, such as Node's permission model, makes `existsSync` throw.
  if (!isAbsolute(home) || !orElse(() => existsSync(home), false)) return undefined;
  if (platform === 'win32') return join(home, 'AppData', 'Local', PROGRAM);
  return join(home, platform === 'darwin' ? 'Library/Application Support' : '.local/state', PROGRAM);
}

interface Found {
  readonly path: string;
  readonly former: Owner | undefined;
}

/**
 * Returns the directory for a node, which may not exist yet.
 *
 * - Another machine's directory is never reused, because that machine may be running with the same home, over NFS.
 * - A lone node leaves the directory of a node with seeds alone. It is probably a trial, which must not wait for that
 *   cluster or erase its votes. A lone node's directory can be reused with seeds, because clusters grow that way.
 * - The directory of another address comes last. It fits if `--host` has changed.
 *
 * @param taken directories that nodes on other addresses are using
 */
export async function defaultPath(
  folder: string,
  port: number,
  owner: Owner,
  taken: readonly string[],
): Promise<string> {
  const all = await dirsOfPort(folder, port, owner.machine);
  const misfit = ({ former = owner }: Found): number =>
    2 * Number(canRunBeside(former, owner)) + Number(former.isLone !== owner.isLone);
  const [best] = all
    .filter(({ path, former = owner }) => !taken.includes(path) && (former.isLone || !owner.isLone))
    .sort((a, b) => misfit(a) - misfit(b));
  if (best !== undefined) return best.path;
  for (let serial = 0; ; serial++) {
    const path = newPath(folder, port, owner.machine, serial);
    if (!taken.includes(path) && !all.some((found) => found.path === path)) return path;
  }
}

/** Returns this machine's existing directories for a port, the best match first. */
export async function dirsOfPort(folder: string, port: number, machine: Machine): Promise<readonly Found[]> {
  // A Mac's directory may have been named without its UUID.
  const named = [machine, { ...machine, uuid: [] }].map((each) => newPath(folder, port, each));
  const found: (Found & { readonly rank: number })[] = [];
  for (const path of await defaultPaths(folder, port)) {
    const former = await readOwner(path);
    const saved = former?.machine;
    const isNamed = named.includes(path);
    // The tag changes with the machine's marks, but the directory keeps its first name.
    const isOwn =
      saved === undefined ? isNamed : (isSameMac(saved, machine) ?? (isNamed || looksTheSame(saved, machine)));
    // Releases up to 0.8.0 may have left a Mac several directories. The one with a UUID was used last.
    const rankByName = isNamed ? 1 : 2;
    const rank = saved !== undefined && hasUuid(saved) ? 0 : rankByName;
    if (isOwn) found.push({ path, former, rank });
  }
  return found.sort((a, b) => a.rank - b.rank);
}

/** Returns the directories of all machines, for one port or for all. */
export async function defaultPaths(folder: string, port?: number): Promise<readonly string[]> {
  const pattern = new RegExp(`^${port ?? '\\d+'}-[\\da-f]{8}$`);
  const names = await readdir(folder).catch((): string[] => []);
  return names
    .filter((name) => pattern.test(name))
    .sort()
    .map((name) => join(folder, name));
}

function newPath(folder: string, port: number, machine: Machine, serial = 0): string {
  return join(folder, `${port}-${tagOf(machine, serial)}`);
}
