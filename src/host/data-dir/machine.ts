import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { orElse } from '../../basics/error.js';
import { networkCards } from './cards.js';
import { readPlatformUuid } from './platform-uuid.js';

type Mark = 'id' | 'name' | 'cards' | 'ips';

/** Hashes of a machine's id, host name, MAC addresses and IP addresses. A list is empty if the system doesn't tell. */
export interface Machine extends Readonly<Record<Mark, readonly string[]>> {
  /** The hash of the hardware UUID. Only Macs have this list. */
  readonly uuid?: readonly string[];
}

/** Read once, so that all of a node's decisions agree, and a hung `ioreg` delays it only once. */
let platformUuid: Promise<string | undefined> | undefined;

export async function thisMachine(): Promise<Machine> {
  if (process.platform !== 'darwin') return commonMarks();
  platformUuid ??= readPlatformUuid();
  const uuid = (await platformUuid) ?? '';
  return { ...commonMarks(), uuid: hashes(() => [uuid]) };
}

function commonMarks(): Machine {
  return {
    id: hashes(() => [readFileSync('/etc/machine-id', 'utf8').trim()]),
    name: hashes(() => [hostname()]),
    cards: hashes(() => networkCards().macs),
    ips: hashes(() => networkCards().ips),
  };
}

export function hasUuid({ uuid = [] }: Machine): boolean {
  return uuid.length > 0;
}

/**
 * A Mac gets another host name and MAC address on each network, so its UUID decides. Returns `undefined` if a UUID is
 * missing: releases up to 0.8.0 didn't save it, and `ioreg` can fail.
 */
export function isSameMac(a: Machine, b: Machine): boolean | undefined {
  return hasUuid(a) && hasUuid(b) ? a.uuid?.[0] === b.uuid?.[0] : undefined;
}

/**
 * Compares the other marks, none of which is reliable alone. DHCP changes host names, a container gets a new MAC address
 * at each start, and a read-only system gets a new id at each boot. So one mark may change if another stays. Without MAC
 * addresses, the IP addresses take their place.
 *
 * A cloned virtual machine may keep its id and name, and differ only in its MAC and IP addresses. A restarted container
 * can look the same, but it usually has no id.
 */
export function looksTheSame(saved: Machine, now: Machine): boolean {
  const isKnown = (mark: Mark): boolean => saved[mark].length > 0 && now[mark].length > 0;
  // A Mac changes its name when it goes offline, and an offline machine can't be using a shared home.
  if (now.uuid !== undefined && saved.id.length === 0 && !isKnown('ips')) return true;
  // Cards come and go, so only a replaced address is a change. A shared one proves nothing, because it may be virtual.
  const hasChanged = (mark: Mark): boolean => !isSubset(saved[mark], now[mark]) && !isSubset(now[mark], saved[mark]);
  const network = isKnown('cards') ? 'cards' : 'ips';
  const isClone = isKnown('id') && hasChanged(network) && hasChanged('ips');
  const known = (['id', 'name', network] as const).filter(isKnown);
  return !isClone && known.filter(hasChanged).length < Math.min(2, known.length);
}

function isSubset(part: readonly string[], whole: readonly string[]): boolean {
  return part.every((hash) => whole.includes(hash));
}

/** A short name for use in paths. Each `serial` gives another name. */
export function tagOf({ id, name, cards, ips, uuid = [] }: Machine, serial = 0): string {
  const marks = JSON.stringify(uuid.length > 0 ? uuid : [id, name, cards.length > 0 ? cards : ips]);
  return hashOf(marks + (serial || '')).slice(0, 8);
}

function hashes(read: () => readonly string[]): readonly string[] {
  const texts = orElse(read, []).filter((text) => text !== '');
  return [...new Set(texts)].map(hashOf).sort();
}

/** systemd asks programs not to expose the machine id. */
function hashOf(text: string): string {
  return createHash('sha256').update(`repram-node ${text}`).digest('hex').slice(0, 16);
}
