import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { hostname, networkInterfaces } from 'node:os';

const MARKS = ['id', 'name', 'cards'] as const;

/** Hashes of a machine's id, host name and MAC addresses. A list is empty if the system doesn't tell. */
export type Machine = Readonly<Record<(typeof MARKS)[number], readonly string[]>>;

export function thisMachine(): Machine {
  return {
    id: hashes(() => [readFileSync('/etc/machine-id', 'utf8').trim()]),
    name: hashes(() => [hostname()]),
    cards: hashes(() => Object.values(networkInterfaces()).flatMap((each = []) => each.map(({ mac }) => mac))),
  };
}

/**
 * No single mark is reliable. DHCP changes host names, a container gets a new MAC address at each start, and a read-only
 * system gets a new id at each boot. So it takes two changed marks to make another machine.
 */
export function isSameMachine(a: Machine, b: Machine): boolean {
  const known = MARKS.filter((mark) => a[mark].length > 0 && b[mark].length > 0);
  return known.filter((mark) => !a[mark].some((hash) => b[mark].includes(hash))).length < 2;
}

/** A short name for use in paths. */
export function tagOf(machine: Machine): string {
  return hashOf(JSON.stringify(MARKS.map((mark) => machine[mark]))).slice(0, 8);
}

/** Loopback interfaces and tunnels have a MAC address of all zeros. */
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
