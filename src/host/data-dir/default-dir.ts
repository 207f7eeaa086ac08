import { formatHostPort } from '../../basics/address.js';
import { RepramError } from '../../basics/error.js';
import type { ClusterRecord } from '../../gossip/formation/memory.js';
import type { Log } from '../../ports/ports.js';
import { reasonOf } from '../../runtime/text.js';
import { type DataDir, emptyDataDir, openDataDir, readSaved } from './data-dir.js';
import { lockDirectory, lockWhenFree } from './data-lock.js';
import { defaultPath, defaultPaths } from './default-path.js';
import { hasUuid } from './machine.js';
import { canRunBeside, type Owner, readOwner, writeOwner } from './owner-file.js';

/** `emptied` says why the saved state was deleted, and `fault` why the node has no directory. */
export type DefaultDir =
  | { readonly dataDir: DataDir; readonly path: string; readonly emptied: string | undefined }
  | { readonly dataDir?: undefined; readonly path?: undefined; readonly fault: string };

/**
 * Opens the default data directory. Nobody asked for it, so no fault may keep the node from starting: this never rejects.
 *
 * @param folder see `stateFolder`
 * @param taken see `defaultPath`
 */
export async function openDefaultDir(
  folder: string | undefined,
  port: number,
  owner: Owner,
  createId: () => string,
  taken: readonly string[] = [],
): Promise<DefaultDir> {
  if (folder === undefined) return { fault: 'this user has no home directory' };
  const path = await defaultPath(folder, port, owner, taken);
  const lacksUuid = owner.machine.uuid !== undefined && !hasUuid(owner.machine);
  if (lacksUuid && (await isBesideOthers(path, folder, port)))
    return { fault: `ioreg did not report this Mac's UUID, which is needed to find its directory in ${folder}` };
  let emptied: string | undefined;
  const prepare = async (): Promise<void> => {
    emptied = await whyUnfit(path, owner);
    if (emptied !== undefined) await emptyDataDir(path);
    await writeOwner(path, lacksUuid ? await withSavedUuid(path, owner) : owner);
  };
  const isOfNeighbour = async (): Promise<boolean> => canRunBeside(await readOwner(path), owner);
  try {
    const dataDir = await openDataDir(
      path,
      { given: owner.nodeId, create: createId },
      { takeLock: (await isOfNeighbour()) ? lockDirectory : lockWhenFree, prepare },
    );
    return { dataDir, path, emptied };
  } catch (error) {
    if (error instanceof RepramError && error.code === 'CANNOT_BIND' && (await isOfNeighbour()))
      return openDefaultDir(folder, port, owner, createId, [...taken, path]);
    return { fault: error instanceof RepramError ? error.message : `cannot write to ${path}: ${reasonOf(error)}` };
  }
}

/** Returns the cluster record that `openDefaultDir` would find. Changes nothing, and never rejects. */
export async function peekDefaultDir(folder: string, port: number, owner: Owner): Promise<ClusterRecord | undefined> {
  try {
    const path = await defaultPath(folder, port, owner, []);
    return (await whyUnfit(path, owner)) === undefined ? (await readSaved(path))?.cluster : undefined;
  } catch {
    return undefined;
  }
}

/** Whether `path` would be a new directory, although the port already has some. */
async function isBesideOthers(path: string, folder: string, port: number): Promise<boolean> {
  const paths = await defaultPaths(folder, port);
  return paths.length > 0 && !paths.includes(path);
}

async function withSavedUuid(path: string, owner: Owner): Promise<Owner> {
  return { ...owner, machine: { ...owner.machine, uuid: (await readOwner(path))?.machine.uuid ?? [] } };
}

/** Says why the saved state would keep this node from starting, or make it wait for members that never return. */
async function whyUnfit(path: string, { nodeId, seeds }: Owner): Promise<string | undefined> {
  const saved = await readSaved(path);
  if (saved === undefined) return 'it was damaged';
  const former = await readOwner(path);
  if (former === undefined) return undefined;
  if ((former.nodeId ?? saved.nodeId) !== (nodeId ?? saved.nodeId)) return '--node-id has changed';
  if (seeds.length === 0 || former.seeds.length === 0) return undefined;
  const members = saved.cluster?.members.map(({ address }) => formatHostPort(address)) ?? [];
  const known = new Set([...former.seeds, ...members]);
  return seeds.some((seed) => known.has(seed)) ? undefined : 'none of its seeds or members is listed as a seed';
}

export function logDefaultDir(log: Log, opened: DefaultDir): void {
  if (opened.dataDir === undefined) {
    log.warn(
      'running without a data directory, so a lock may be granted twice after a restart; set --data-dir, or ' +
        '--no-data-dir to accept that',
      { reason: opened.fault },
    );
    return;
  }
  const { path, emptied: reason } = opened;
  if (reason !== undefined)
    log.warn('emptied the default data directory, so this node starts as a new one', { path, reason });
  log.info('using the default data directory; set --data-dir or --no-data-dir to override it', { path });
}
