import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { access, constants, open, readdir, rename, unlink } from 'node:fs/promises';
import { uptime } from 'node:os';
import { dirname, join, resolve, sep } from 'node:path';
import type { ClusterFile, ClusterRecord } from '../gossip/belonging/memory.js';
import { RepramError } from '../gossip/error.js';
import {
  type ClaimsFile,
  type ClaimsRecord,
  type Clocks,
  type FormerVoter,
  leftSince,
} from '../gossip/voting/claims-memory.js';
import { isCount, isJsonObject, isName, type JsonObject, parseJsonText } from '../gossip/wire/fields.js';
import { MAX_TIMESTAMP_MS } from '../gossip/wire/limits.js';
import { faultText, unwritable } from '../omega/ports.js';
import {
  MAX_RECORD_BYTES,
  type MoveMemory,
  type Remembered,
  readRecord,
  recordText,
} from '../operations/migration/record.js';
import { clusterFileText, MAX_CLUSTER_FILE_BYTES, readClusterFile } from './cluster-file.js';
import { OPTIONS } from './config/options.js';
import { type DataLock, lockDirectory } from './data-lock.js';
import { makeDirectory, systemFiles } from './omega/files.js';
import { platformCode } from './platform-code.js';
import { quoted } from './text.js';

/** The id of the node, on one line. */
const ID_FILE = 'node-id';
/** The move that the node takes part in. Missing where there is none. */
const MOVE_FILE = 'move.json';
/** Until when conditional writes last that the node has voted for. Missing where it never has. */
const CLAIMS_FILE = 'claims.json';
const MAX_CLAIMS_BYTES = 8192;
/** The identity and the members of the node's cluster. Missing until the node has been in one. */
const CLUSTER_FILE = 'cluster.json';

/** What an interrupted write leaves behind. */
const UNFINISHED = /^(node-id|move\.json|claims\.json|cluster\.json)\.\d+$/;

const MAX_ID_FILE_BYTES = 4096;

/** What some file systems say where a directory cannot be synced. Their entries are as safe as they get. */
const NO_SYNC = ['EINVAL', 'ENOTSUP', 'EISDIR', 'EPERM', 'EACCES'];

/** What a node keeps over a restart. */
export interface DataDir {
  readonly nodeId: string;
  readonly moves: { readonly memory: MoveMemory; readonly remembered: Remembered };
  /** Until when conditional writes last that the node has voted for. */
  readonly claims: ClaimsFile;
  readonly cluster: ClusterFile;
  /** Why nothing keeps a second node out of the directory, for people; `undefined` where something does. */
  readonly unlocked: string | undefined;
  /** Lets another process use the directory. */
  close(): Promise<void>;
}

interface Identity {
  /** The id that was configured, which goes before the one that is kept. */
  readonly given: string | undefined;
  /** Makes up an id, where none is given or kept. */
  readonly create: () => string;
}

/**
 * Opens the directory, and makes it where it is missing.
 *
 * @throws RepramError `BAD_CONFIG` if it cannot be used or its id or cluster file is damaged, `CANNOT_BIND` if another process uses it
 */
export async function openDataDir(path: string, identity: Identity): Promise<DataDir> {
  const directory = resolve(path);
  await orRefuse(directory, makeDirectory(directory));
  // With the separator, a file is not taken for a directory.
  await orRefuse(directory, access(directory + sep, constants.R_OK | constants.W_OK | constants.X_OK));
  const lock = await lockDirectory(directory);
  if (lock.kind === 'taken') {
    throw new RepramError('CANNOT_BIND', `${nameOf(directory)} is used by another node that runs: give each its own`);
  }
  try {
    await orRefuse(directory, removeUnfinished(directory));
    const nodeId = identity.given ?? (await keptId(directory, identity.create));
    const moves = { memory: new MoveFile(directory), remembered: await remembered(directory, nodeId) };
    const unlocked = lock.kind === 'impossible' ? faultText(lock.reason) : undefined;
    const cluster = new ClusterJson(directory, await readCluster(directory));
    const close = (): Promise<void> => cluster.close().then(() => release(lock));
    return { nodeId, moves, claims: await openClaims(directory), cluster, unlocked, close };
  } catch (error) {
    await release(lock);
    throw error;
  }
}

/**
 * Refuses what `openDataDir` refuses, as far as that shows without a change. Where the directory is missing, the one above it
 * has to take it.
 *
 * @param given the id that was configured
 * @throws RepramError `BAD_CONFIG`
 */
export async function checkDataDir(path: string, given: string | undefined): Promise<void> {
  const directory = resolve(path);
  let existing = directory;
  while (!existsSync(existing)) existing = dirname(existing);
  const isRead = existing === directory ? constants.R_OK : 0;
  await orRefuse(directory, access(existing + sep, isRead | constants.W_OK | constants.X_OK));
  if (given === undefined) await readId(join(directory, ID_FILE));
  await readCluster(directory);
}

function nameOf(directory: string): string {
  return `--data-dir ${quoted(directory)}`;
}

async function release(lock: DataLock): Promise<void> {
  if (lock.kind === 'locked') await lock.release();
}

/** Waits for what has to succeed before the node can start. */
async function orRefuse(directory: string, done: Promise<unknown>): Promise<void> {
  try {
    await done;
  } catch (error) {
    const otherwise = 'it takes a directory that belongs to the user of the node';
    throw new RepramError('BAD_CONFIG', unwritable(nameOf(directory), platformCode(error), otherwise));
  }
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
  await orRefuse(directory, replace(path, `${id}\n`));
  await syncDirectory(dirname(directory));
  return id;
}

/** `undefined` where there is no such file. */
async function readId(path: string): Promise<string | undefined> {
  const file = await systemFiles.read(path, MAX_ID_FILE_BYTES);
  if (file.kind === 'failed' && file.reason === 'ENOENT') return undefined;
  const { type } = OPTIONS.nodeId;
  const id = file.kind === 'read' ? type.parse(file.text.trim()) : undefined;
  if (id?.ok) return id.value;
  const why = file.kind === 'read' ? `it takes ${type.allowed}` : `it cannot be read (${file.reason})`;
  throw new RepramError('BAD_CONFIG', `${quoted(path)} holds no node id: ${why}. Mend it, or give --node-id`);
}

/** What cannot be read is put aside under a name of its own, so that nothing ever replaces it. */
async function remembered(directory: string, nodeId: string): Promise<Remembered> {
  const path = join(directory, MOVE_FILE);
  const file = await systemFiles.read(path, MAX_RECORD_BYTES);
  if (file.kind === 'failed' && file.reason === 'ENOENT') return undefined;
  const read = file.kind === 'read' ? readRecord(file.text) : ({ ok: false, reason: file.reason } as const);
  const owner = read.ok ? read.record.payload[read.record.payload.role].id : nodeId;
  if (read.ok && owner === nodeId) return read;
  const reason = read.ok ? `it is of the node ${owner}` : read.reason;
  const aside = `move.unreadable-${randomUUID()}.json`;
  await orRefuse(
    directory,
    rename(path, join(directory, aside)).then(() => syncDirectory(directory)),
  );
  return { ok: false, reason: `${reason}; see ${aside}` };
}

/** A damaged file is an error: a node that ignored it might start a second cluster. */
async function readCluster(directory: string): Promise<ClusterRecord | undefined> {
  const path = join(directory, CLUSTER_FILE);
  const file = await systemFiles.read(path, MAX_CLUSTER_FILE_BYTES);
  if (file.kind === 'failed' && file.reason === 'ENOENT') return undefined;
  const record = file.kind === 'read' ? readClusterFile(file.text) : faultText(file.reason);
  if (typeof record !== 'string') return record;
  const advice = 'Restore the file, or delete it to let the node find its cluster through its seeds';
  throw new RepramError('BAD_CONFIG', `${quoted(path)} cannot be read: ${record}. ${advice}`);
}

class ClusterJson implements ClusterFile {
  readonly former: ClusterRecord | undefined;
  readonly #directory: string;
  #last: Promise<string | undefined> = Promise.resolve(undefined);
  #isClosed = false;

  constructor(directory: string, former: ClusterRecord | undefined) {
    this.#directory = directory;
    this.former = former;
  }

  write(record: ClusterRecord): Promise<string | undefined> {
    if (this.#isClosed) return Promise.resolve(undefined);
    this.#last = replace(join(this.#directory, CLUSTER_FILE), clusterFileText(record)).then(
      () => undefined,
      (error: unknown) => unwritable(nameOf(this.#directory), platformCode(error)),
    );
    return this.#last;
  }

  /** Waits for the write under way. Another process may use the directory afterwards. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#last;
  }
}

/** What `claims.json` holds, in format 1: wall-clock times and the time since the machine started, in milliseconds, and ids. */
interface ClaimsJson {
  readonly format: 1;
  readonly at: number;
  readonly until: number;
  readonly up?: number;
  readonly voters: readonly FormerVoter[];
}

/** What counts where a record is there and cannot be read: most claims are shorter than a minute. */
const UNREADABLE: ClaimsRecord = { leftMs: 60_000, voters: [] };

async function openClaims(directory: string): Promise<ClaimsFile> {
  const path = join(directory, CLAIMS_FILE);
  const file = await systemFiles.read(path, MAX_CLAIMS_BYTES);
  const json = file.kind === 'read' ? parseJsonText(file.text, MAX_CLAIMS_BYTES) : undefined;
  const former =
    file.kind === 'failed' && file.reason === 'ENOENT' ? undefined : ((json && claimsIn(json)) ?? UNREADABLE);
  const write = async ({ leftMs, voters }: ClaimsRecord): Promise<void> => {
    const { wallMs: at, upMs: up } = clocks();
    const record: ClaimsJson = { format: 1, at, until: at + Math.round(leftMs), up, voters };
    await replace(path, `${JSON.stringify(record)}\n`).catch(() => undefined);
  };
  return { former, write };
}

function clocks(): Clocks {
  return { wallMs: Date.now(), upMs: Math.round(uptime() * 1000) };
}

function claimsIn(json: JsonObject): ClaimsRecord | undefined {
  const { format, at, until, up, voters } = json as Partial<ClaimsJson>;
  const isWhole = format === 1 && isCount(at, MAX_TIMESTAMP_MS) && isCount(until, MAX_TIMESTAMP_MS);
  const isVoter = (voter: unknown): boolean =>
    isJsonObject(voter) && isName(voter['id']) && typeof voter['address'] === 'string';
  if (!isWhole || !Array.isArray(voters) || !voters.every(isVoter)) return undefined;
  // Records of former versions lack it.
  const upMs = isCount(up, MAX_TIMESTAMP_MS) ? up : Number.POSITIVE_INFINITY;
  return { leftMs: leftSince(until - at, { wallMs: at, upMs }, clocks()), voters };
}

/** Replaces a file, so that it outlives a crash of the machine. */
async function replace(path: string, text: string): Promise<void> {
  const written = await systemFiles.writeAtomic(path, text);
  if (written.kind === 'failed') throw Object.assign(new Error('cannot be written'), { code: written.reason });
  await syncDirectory(dirname(path));
}

async function syncDirectory(path: string): Promise<void> {
  try {
    const directory = await open(path, 'r');
    await directory.sync().finally(() => directory.close());
  } catch (error) {
    if (!NO_SYNC.includes(platformCode(error))) throw error;
  }
}

class MoveFile implements MoveMemory {
  fault: string | undefined;
  readonly #path: string;
  /** One change at a time, in the order in which they were asked for. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(directory: string) {
    this.#path = join(directory, MOVE_FILE);
  }

  write(record: Parameters<MoveMemory['write']>[0]): Promise<boolean> {
    return this.#change(() => replace(this.#path, recordText(record)));
  }

  clear(): Promise<boolean> {
    return this.#change(async () => {
      await unlink(this.#path).catch((error: unknown) => {
        if (platformCode(error) !== 'ENOENT') throw error;
      });
      await syncDirectory(dirname(this.#path));
    });
  }

  #change(change: () => Promise<void>): Promise<boolean> {
    const done = this.#last.then(change).then(
      () => true,
      (error: unknown) => {
        this.fault = unwritable(nameOf(dirname(this.#path)), platformCode(error));
        return false;
      },
    );
    this.#last = done;
    return done;
  }
}
