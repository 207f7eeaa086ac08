import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { hostname, type NetworkInterfaceInfo, networkInterfaces } from 'node:os';

const MARKS = ['id', 'name', 'cards'] as const;
type Mark = (typeof MARKS)[number] | 'ips';

/** Hashes of a machine's id, host name, MAC addresses and IP addresses. A list is empty if the system doesn't tell. */
export type Machine = Readonly<Record<Mark, readonly string[]>>;

export function thisMachine(): Machine {
  return {
    id: hashes(() => [readFileSync('/etc/machine-id', 'utf8').trim()]),
    name: hashes(() => [hostname()]),
    cards: hashes(() => interfaces().map(({ mac }) => mac)),
    ips: hashes(() => interfaces().map(({ address }) => address)),
  };
}

function interfaces(): readonly NetworkInterfaceInfo[] {
  return Object.values(networkInterfaces()).flatMap((each = []) => each.filter(({ internal }) => !internal));
}

/**
 * No single mark is reliable. DHCP changes host names, a container gets a new MAC address at each start, and a read-only
 * system gets a new id at each boot. So it takes two changed marks to make another machine.
 *
 * A cloned virtual machine may keep its id and name, and differ only in its MAC and IP addresses. A restarted container
 * can look the same, but it usually has no id.
 */
export function isSameMachine(a: Machine, b: Machine): boolean {
  const hasChanged = (mark: Mark): boolean =>
    a[mark].length > 0 && b[mark].length > 0 && !a[mark].some((hash) => b[mark].includes(hash));
  const isClone = a.id.length > 0 && hasChanged('cards') && hasChanged('ips');
  return !isClone && MARKS.filter(hasChanged).length < 2;
}

/** A short name for use in paths. */
export function tagOf(machine: Machine): string {
  return hashOf(JSON.stringify(MARKS.map((mark) => machine[mark]))).slice(0, 8);
}

/** Tunnels have a MAC address of all zeros. */
const BLANK = /^[0:]*$/;

function hashes(read: () => readonly string[]): readonly string[] {
  try {
    return [...new Set(read())]
      .filter((text) => !BLANK.test(text))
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
