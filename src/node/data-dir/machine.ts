import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { networkCards } from './cards.js';

type Mark = 'id' | 'name' | 'cards' | 'ips';

/** Hashes of a machine's id, host name, MAC addresses and IP addresses. A list is empty if the system doesn't tell. */
export type Machine = Readonly<Record<Mark, readonly string[]>>;

export function thisMachine(): Machine {
  return {
    id: hashes(() => [readFileSync('/etc/machine-id', 'utf8').trim()]),
    name: hashes(() => [hostname()]),
    cards: hashes(() => networkCards().macs),
    ips: hashes(() => networkCards().ips),
  };
}

/**
 * No single mark is reliable. DHCP changes host names, a container gets a new MAC address at each start, and a read-only
 * system gets a new id at each boot. So one mark may change if another stays. Without MAC addresses, the IP addresses
 * take their place.
 *
 * A cloned virtual machine may keep its id and name, and differ only in its MAC and IP addresses. A restarted container
 * can look the same, but it usually has no id.
 */
export function isSameMachine(a: Machine, b: Machine): boolean {
  const isKnown = (mark: Mark): boolean => a[mark].length > 0 && b[mark].length > 0;
  // Cards come and go, so only a replaced address is a change. A shared one proves nothing, because it may be virtual.
  const hasChanged = (mark: Mark): boolean => !isSubset(a[mark], b[mark]) && !isSubset(b[mark], a[mark]);
  const network = isKnown('cards') ? 'cards' : 'ips';
  const isClone = isKnown('id') && hasChanged(network) && hasChanged('ips');
  const known = (['id', 'name', network] as const).filter(isKnown);
  return !isClone && known.filter(hasChanged).length < Math.min(2, known.length);
}

function isSubset(part: readonly string[], whole: readonly string[]): boolean {
  return part.every((hash) => whole.includes(hash));
}

/** A short name for use in paths. */
export function tagOf({ id, name, cards, ips }: Machine): string {
  return hashOf(JSON.stringify([id, name, cards.length > 0 ? cards : ips])).slice(0, 8);
}

function hashes(read: () => readonly string[]): readonly string[] {
  try {
    return [...new Set(read())]
      .filter((text) => text !== '')
      .map(hashOf)
      .sort();
  } catch {
    return [];
  }
}

/** systemd asks programs not to expose the machine id. */
function hashOf(text: string): string {
  return createHash('sha256').update(`repram-node ${text}`).digest('hex').slice(0, 16);
}
