import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { access, constants, readdir, readFile, rename, rm, stat, unlink } from 'node:fs/promises';
import { uptime } from 'node:os';
import { dirname, join, resolve, sep } from 'node:path';
import { RepramError } from '../../basics/error.js';
import { OPTIONS } from '../../config/options.js';
import type { ClaimsFile, ClaimsRecord, Clocks } from '../../consensus/memory/claims-record.js';
import type { ClusterFile, ClusterRecord } from '../../gossip/formation/memory.js';
import { type FileRead, faultText, unwritable } from '../../omega/ports.js';
import {
  MAX_RECORD_BYTES,
  type MigrationMemory,
  type Remembered,
  readRecord,
  recordText,
} from '../../operations/migration/record.js';
import { makeDirectory, replaceFile, syncDirectory } from '../../runtime/file-writes.js';
import { platformCode } from '../../runtime/platform-code.js';
import { cannotStart, isTemporaryCode } from '../../runtime/start-faults.js';
import { quoted } from '../../runtime/text.js';
import { claimsFileText, MAX_CLAIMS_BYTES, readClaimsFile } from './claims-file.js';
import { clusterFileText, MAX_CLUSTER_FILE_BYTES, readClusterFile } from './cluster-file.js';
import { DataFiles, nameOf } from './data-files.js';
import { type DataLock, lockDirectory } from './data-lock.js';
import { systemFiles } from './files.js';
import { keysFileText, MAX_KEYS_BYTES, readKeysFile } from './keys-file.js';

/** Contains the node id on a single line. */
const ID_FILE = 'node-id';
/** The migration that the node takes part in. Absent if there is none. */
const MIGRATION_FILE = 'move.json';
/** The voter list and the expiry of this node's votes. Absent until the node has heard of a list. */
const CLAIMS_FILE = 'claims.json';
/** The hashes of the keys whose votes last long. It belongs to `claims.json`. */
const KEYS_FILE = 'claims.keys';
/** The identity and members of the node's cluster. Absent until the node has been in a cluster. */
const CLUSTER_FILE = 'cluster.json';

/** In the order of deletion. The id goes first, so that a crash can't leave a known node without its votes. */
const STATE_FILES = [ID_FILE, MIGRATION_FILE, CLAIMS_FILE, KEYS_FILE, CLUSTER_FILE];

/** Matches the temporary files that an interrupted write leaves behind. */
const UNFINISHED = /^(node-id|move\.json|claims\.json|claims\.keys|cluster\.json|owner\.json)\.\d+$/;

const MAX_ID_FILE_BYTES = 4096;

/** The state that a node keeps across restarts. */
export interface DataDir {
  readonly nodeId: string;
  readonly migrations: { readonly memory: MigrationMemory; readonly remembered: Remembered };
  /** Stores the voter list and the expiry of this node's votes. */
  readonly claims: ClaimsFile;
  readonly cluster: ClusterFile;
  /** Returns the cluster record that a restart would find now. */
  savedCluster(): ClusterRecord | undefined;
  /** A readable reason why the directory could not be locked, or `undefined` if it is locked. */
  readonly unlocked: string | undefined;
  /** Releases the directory so that another process can use it. */
  close(): Promise<void>;
}

interface Identity {
  /** The configured id. It takes precedence over the stored id. */
  readonly given: string | undefined;
  /** Generates an id if none is configured or stored. */
  readonly create: () => string;
}

interface Opening {
  readonly takeLock?: typeof lockDirectory;
  /** Runs under the lock, before any file is read. */
  readonly prepare?: () => Promise<void>;
}

/**
 * Opens and locks the data directory, creating it if necessary.
 *
 * @throws RepramError `BAD_CONFIG` if the directory is unusable or its id or cluster file is corrupt, `CANNOT_BIND` if
 * another process is using it
 */
export async function openDataDir(
  path: string,
  identity: Identity,
  { takeLock = lockDirectory, prepare }: Opening = {},
): Promise<DataDir> {
  const directory = resolve(path);
  await orRefuse(directory, makeDirectory(directory));
  // The trailing separator makes the check fail if the path is a regular file.
  await orRefuse(directory, access(directory + sep, constants.R_OK | constants.W_OK | constants.X_OK));
  const lock = await takeLock(directory);
  if (lock.kind === 'taken') {
    throw new RepramError(
      'CANNOT_BIND',
      `${nameOf(directory)} is in use by another running node; give each node its own directory`,
    );
  }
  // Run without a lock only if there can never be one.
  if (lock.kind === 'impossible' && isDiskFault(lock.reason)) throw cannotWrite(directory, lock.reason);
  try {
    // A script or an interrupted start may have created the directory without syncing its parent.
    await orRefuse(directory, syncDirectory(dirname(directory)));
    await orRefuse(directory, removeUnfinished(directory));
    await prepare?.();
    const nodeId = identity.given ?? (await keptId(directory, identity.create));
    const files = new DataFiles(directory, (await stat(directory)).dev);
    const memory: MigrationMemory = {
      write: (record) => files.write(MIGRATION_FILE, recordText(record)),
      clear: () => files.delete(MIGRATION_FILE),
    };
    const migrations = { memory, remembered: await remembered(directory, nodeId) };
    const unlocked = lock.kind === 'impossible' ? faultText(lock.reason) : undefined;
    let saved = await readCluster(directory);
    const cluster: ClusterFile = {
      former: saved,
      async write(record) {
        const fault = await files.write(CLUSTER_FILE, clusterFileText(record));
        if (fault === undefined) saved = record;
        return fault;
      },
    };
    const close = (): Promise<void> => files.close().then(() => release(lock));
    const claims = await openClaims(directory, files);
    return { nodeId, migrations, claims, cluster, savedCluster: () => saved, unlocked, close };
  } catch (error) {
    await release(lock);
    throw error;
  }
}

/**
 * Runs the checks of `openDataDir` that don't change anything. If the directory doesn't exist, its nearest existing
 * ancestor must be writable.
 *
 * @param given the configured node id
 * @returns the saved cluster record
 * @throws RepramError `BAD_CONFIG`
 */
export async function checkDataDir(path: string, given: string | undefined): Promise<ClusterRecord | undefined> {
  const directory = resolve(path);
  let existing = directory;
  while (!existsSync(existing)) existing = dirname(existing);
  const isRead = existing === directory ? constants.R_OK : 0;
  await orRefuse(directory, access(existing + sep, isRead | constants.W_OK | constants.X_OK));
  if (given === undefined) await readId(join(directory, ID_FILE));
  return readCluster(directory);
}

interface Saved {
  readonly nodeId: string | undefined;
  readonly cluster: ClusterRecord | undefined;
}

/** Returns `undefined` if the id or the cluster file is damaged. Rejects if a later read may succeed. */
export async function readSaved(directory: string): Promise<Saved | undefined> {
  try {
    return { nodeId: await readId(join(directory, ID_FILE)), cluster: await readCluster(directory) };
  } catch (error) {
    if (!(error instanceof RepramError) || error.meta?.['isTemporary']) throw error;
    return undefined;
  }
}

/** Deletes the saved state. */
export async function emptyDataDir(directory: string): Promise<void> {
  for (const name of STATE_FILES) {
    await rm(join(directory, name), { force: true });
  }
  await syncDirectory(directory);
}

async function release(lock: DataLock): Promise<void> {
  if (lock.kind === 'locked') await lock.release();
}

/** Awaits a file operation that startup depends on, and turns its failure into `BAD_CONFIG`. */
async function orRefuse(directory: string, done: Promise<unknown>): Promise<void> {
  try {
    await done;
  } catch (error) {
    throw cannotWrite(directory, platformCode(error));
  }
}

function cannotWrite(directory: string, code: string): RepramError {
  const otherwise = 'use a directory owned by the user that runs the node';
  return cannotStart(unwritable(nameOf(directory), code, otherwise), isTemporaryCode(code));
}

/** Leaves out denied permissions, which may last. File systems without sockets report them too. */
function isDiskFault(code: string): boolean {
  return isTemporaryCode(code) && code !== 'EPERM' && code !== 'EACCES';
}

/** Only the node writes these files, so waiting can fix a failed read, but not the content. */
function mayBeReadLater(file: FileRead): boolean {
  return file.kind === 'failed' && isTemporaryCode(file.reason);
}

async function removeUnfinished(directory: string): Promise<void> {
  const names = await readdir(directory);
  const unfinished = names.filter((name) => UNFINISHED.test(name));
  await Promise.all(unfinished.map((name) => unlink(join(directory, name)).catch(() => undefined)));
}

async function keptId(directory: string, create: () => string): Promise<string> {
  const path = join(directory, ID_FILE);
  const kept = await readId(path);
  if (kept !== undefined) return kept;
  const id = create();
  await orRefuse(directory, replaceFile(join(directory, ID_FILE), `${id}\n`));
  return id;
}

/** Returns `undefined` if the file doesn't exist. */
async function readId(path: string): Promise<string | undefined> {
  const file = await systemFiles.read(path, MAX_ID_FILE_BYTES);
  if (file.kind === 'failed' && file.reason === 'ENOENT') return undefined;
  const { type } = OPTIONS.nodeId;
  const id = file.kind === 'read' ? type.parse(file.text.trim()) : undefined;
  if (id?.ok) return id.value;
  const why = file.kind === 'read' ? `expected ${type.allowed}` : `cannot read the file (${file.reason})`;
  throw cannotStart(
    `no valid node id in ${quoted(path)}: ${why}. Fix the file or pass --node-id`,
    mayBeReadLater(file),
  );
}

/** Reads the migration record. An unusable record is renamed to a unique name, so that it is never overwritten. */
async function remembered(directory: string, nodeId: string): Promise<Remembered> {
  const path = join(directory, MIGRATION_FILE);
  const file = await systemFiles.read(path, MAX_RECORD_BYTES);
  if (file.kind === 'failed' && file.reason === 'ENOENT') return undefined;
  if (file.kind === 'failed' && isDiskFault(file.reason)) {
    throw cannotStart(`cannot read ${quoted(path)}: ${faultText(file.reason)}`, true);
  }
  const read = file.kind === 'read' ? readRecord(file.text) : ({ ok: false, reason: file.reason } as const);
  const owner = read.ok ? read.record.payload[read.record.payload.role].id : nodeId;
  if (read.ok && owner === nodeId) return read;
  const reason = read.ok ? `it belongs to node ${owner}` : read.reason;
  const aside = `move.unreadable-${randomUUID()}.json`;
  await orRefuse(
    directory,
    rename(path, join(directory, aside)).then(() => syncDirectory(directory)),
  );
  return { ok: false, reason: `${reason}; see ${aside}` };
}

/** A corrupt file is an error, because a node that ignored it might start a second cluster. */
async function readCluster(directory: string): Promise<ClusterRecord | undefined> {
  const path = join(directory, CLUSTER_FILE);
  const file = await systemFiles.read(path, MAX_CLUSTER_FILE_BYTES);
  if (file.kind === 'failed' && file.reason === 'ENOENT') return undefined;
  const record = file.kind === 'read' ? readClusterFile(file.text) : faultText(file.reason);
  if (typeof record !== 'string') return record;
  const advice =
    'Delete the file, and the node will find its cluster through its seeds. Never restore a backup of this directory';
  throw cannotStart(`cannot read ${quoted(path)}: ${record}. ${advice}`, mayBeReadLater(file));
}

/** The record to assume if `claims.json` is damaged. One minute covers most claims. */
const UNREADABLE: ClaimsRecord = { leftMs: 60_000, voters: [] };

async function openClaims(directory: string, files: DataFiles): Promise<ClaimsFile> {
  const path = join(directory, CLAIMS_FILE);
  const file = await systemFiles.read(path, MAX_CLAIMS_BYTES);
  const isAbsent = file.kind === 'failed' && file.reason === 'ENOENT';
  // Don't guess if the next start may be able to read the record.
  if (file.kind === 'failed' && !isAbsent && isTemporaryCode(file.reason)) {
    throw cannotStart(`cannot read ${quoted(path)}: ${faultText(file.reason)}`, true);
  }
  const saved = file.kind === 'read' ? readClaimsFile(file.text, clocks()) : undefined;
  // Without the journal, the record blocks every key.
  const formerKeys =
    saved?.journal && readKeysFile(await readJournal(join(directory, KEYS_FILE)), saved.journal.serial);
  return {
    former: isAbsent ? undefined : (saved ?? UNREADABLE),
    formerKeys,
    writeKeys: (write, serial) => files[write.isWhole ? 'write' : 'append'](KEYS_FILE, keysFileText(write, serial)),
    write: (record) => files.write(CLAIMS_FILE, claimsFileText(record, clocks())),
  };
}

/** Returns an empty text if the file can't be read. */
async function readJournal(path: string): Promise<string> {
  const { size = 0 } = await stat(path).catch(() => ({ size: undefined }));
  return size > MAX_KEYS_BYTES ? '' : readFile(path, 'latin1').catch(() => '');
}

function clocks(): Clocks {
  return { wallMs: Date.now(), upMs: Math.round(uptime() * 1000) };
}
