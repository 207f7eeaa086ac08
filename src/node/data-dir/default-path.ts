import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { isAbsolute, join } from 'node:path';
import { homeOfUser } from '../runtime/home.js';
import type { Environment } from '../transport/proxy-variables.js';
import { isSameMachine, type Machine, tagOf } from './machine.js';
import { readOwner } from './owner-file.js';

const PROGRAM = 'repram-node';

/** Returns the folder that holds the user's default data directories, or `undefined` if the user has no home. */
export function stateFolder(env: Environment, platform: string = process.platform): string | undefined {
  const named = [env['XDG_STATE_HOME'], platform === 'win32' ? env['LOCALAPPDATA'] : undefined];
  const base = named.find((path) => path !== undefined && isAbsolute(path));
  if (base !== undefined) return join(base, PROGRAM);
  const home = env['HOME'] || homeOfUser();
  if (!isAbsolute(home) || !existsSync(home)) return undefined;
  if (platform === 'win32') return join(home, 'AppData', 'Local', PROGRAM);
  return join(home, platform === 'darwin' ? 'Library/Application Support' : '.local/state', PROGRAM);
}

/**
 * Returns this machine's directory for a port, which may not exist yet. Another machine's directory is never reused,
 * because that machine may be running with the same home, over NFS.
 */
export async function defaultPath(folder: string, port: number, machine: Machine): Promise<string> {
  const own = `${port}-${tagOf(machine)}`;
  const names = await readdir(folder).catch((): string[] => []);
  if (names.includes(own)) return join(folder, own);
  // The tag changes with any of the machine's marks, but the directory keeps its first name.
  const pattern = new RegExp(`^${port}-[\\da-f]{8}$`);
  for (const name of names.filter((each) => pattern.test(each)).sort()) {
    const owner = await readOwner(join(folder, name));
    if (owner !== undefined && isSameMachine(owner.machine, machine)) return join(folder, name);
  }
  return join(folder, own);
}
