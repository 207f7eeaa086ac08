import { join } from 'node:path';
import { replaceFile } from '../../runtime/file-writes.js';
import { isJsonObject, parseJsonText } from '../../wire/fields.js';
import { systemFiles } from './files.js';
import type { Machine } from './machine.js';

const OWNER_FILE = 'owner.json';
const FORMAT = 1;
const MAX_BYTES = 1024 * 1024;

/** Describes the last start that used a default data directory. */
export interface Owner {
  readonly machine: Machine;
  /** The value of `--host`, unless the node listened on all addresses. */
  readonly host: string | undefined;
  /** The node had neither seeds nor a root list. */
  readonly isLone: boolean;
  /** See `seedNames`. */
  readonly seeds: readonly string[];
  /** The value of `--node-id`. */
  readonly nodeId: string | undefined;
}

/** Whether two nodes can share a port, because they listen on different addresses. */
export function canRunBeside(a: Pick<Owner, 'host'> | undefined, b: Pick<Owner, 'host'>): boolean {
  return a?.host !== undefined && b.host !== undefined && a.host !== b.host;
}

export function writeOwner(directory: string, { machine, host, isLone, seeds, nodeId }: Owner): Promise<void> {
  const json = { format: FORMAT, machine, host, lone: isLone, seeds, node_id: nodeId };
  return replaceFile(join(directory, OWNER_FILE), `${JSON.stringify(json, null, 2)}\n`);
}

/** Returns `undefined` if the file is missing or unusable. */
export async function readOwner(directory: string): Promise<Owner | undefined> {
  const file = await systemFiles.read(join(directory, OWNER_FILE), MAX_BYTES);
  const json = file.kind === 'read' ? parseJsonText(file.text, MAX_BYTES) : undefined;
  const { format, machine, host, lone, seeds, node_id: nodeId } = json ?? {};
  if (format !== FORMAT || !isJsonObject(machine) || !isTexts(seeds)) return undefined;
  const { id, name, cards, ips, uuid } = machine;
  if (!isTexts(id) || !isTexts(name) || !isTexts(cards) || !isTexts(ips)) return undefined;
  const marks = { id, name, cards, ips, ...(isTexts(uuid) && { uuid }) };
  return {
    machine: marks,
    host: typeof host === 'string' ? host : undefined,
    // Releases up to 0.9.0 didn't save this field.
    isLone: typeof lone === 'boolean' ? lone : seeds.length === 0,
    seeds,
    nodeId: typeof nodeId === 'string' ? nodeId : undefined,
  };
}

function isTexts(value: unknown): value is readonly string[] {
  return Array.isArray(value) && value.every((item) => typeof item === 'string');
}
