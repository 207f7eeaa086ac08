import { formatHostPort, type HostPort } from '../../../src/basics/address.js';
import type { Resolver, TxtAnswer } from '../../../src/omega/ports.js';
import { formatPublicKey, type KeyPair } from '../../../src/omega/root-list.js';
import { pointerName } from '../../../src/omega/sources.js';
import type { Clock, Rng } from '../../../src/ports/ports.js';
import { KEYS, MemoryFiles, OTHER_KEYS, signedLine } from '../../support/root-lists.js';
import type { Machine } from './links.js';

/**
 * How DNS behaves:
 *
 * - `truth`: returns the latest published list.
 * - `down`: fails immediately.
 * - `silent`: times out.
 * - `old`: returns a random list from all that were published.
 * - `forged`: returns a list that is signed with the wrong key, has a flipped bit, or has expired.
 */
export type Weather = 'truth' | 'down' | 'silent' | 'old' | 'forged';

export const DOMAIN = 'net.sim';
/** The key that nodes trust. */
export const PUBLIC_KEY: string = formatPublicKey(KEYS.publicKey);

const LIST_NAME = `_roots.${DOMAIN}`;
const SLOWEST_MS = 200;
const SILENCE_MS = 4000;
const EVIL: readonly string[] = ['10.9.9.9:8080'];

/**
 * Simulates root list discovery. It publishes lists signed with one key, serves them over DNS, and gives each machine a
 * disk for its cache.
 */
export class Discovery {
  /** Applies to all machines that can reach DNS. */
  weather: Weather = 'truth';
  /** If set, DNS serves this earlier list as if it were the newest. */
  replayed: string | undefined;
  /** Machines that can't reach DNS. Bounded by the number of machines in the run. */
  readonly cutOff = new Set<Machine>();
  /** Machines whose DNS always serves another list. Bounded by the number of machines in the run. */
  readonly ownLists = new Map<Machine, string>();
  readonly #rng: () => Rng;
  /** The published lists, oldest first. Bounded by the length of the run. */
  readonly #published: string[] = [];
  readonly #genuine = new Set<string>();
  /** Each machine's disk, which survives process restarts. */
  readonly #disks = new Map<Machine, MemoryFiles>();
  #drawn: Rng | undefined;
  #newestS = 0;

  /** @param rng returns the random generator; called only when it is first needed */
  constructor(rng: () => Rng) {
    this.#rng = rng;
  }

  /**
   * Publishes a list that expires at `expiresS`. If necessary, the expiry is raised so that the list is newer than all
   * earlier lists.
   */
  publish(roots: readonly HostPort[], expiresS: number, keys: KeyPair = KEYS): void {
    const nodes = roots.map(formatHostPort);
    this.#newestS = Math.max(Math.floor(expiresS), this.#newestS + 1);
    this.#published.push(signedLine({ expiresS: this.#newestS, nodes, keys }));
    this.#genuine.add(nameOf(this.#newestS, nodes));
  }

  get newest(): string | undefined {
    return this.#published.at(-1);
  }

  /** Returns true if this list was published. */
  isGenuine(expiresS: number, nodes: readonly string[]): boolean {
    return this.#genuine.has(nameOf(expiresS, nodes));
  }

  /** Returns the DNS resolver and the disk for a process on this machine. */
  portsOf(machine: Machine, clock: Clock): { readonly resolver: Resolver; readonly files: MemoryFiles } {
    const files = this.#disks.get(machine) ?? new MemoryFiles();
    this.#disks.set(machine, files);
    return { resolver: { txt: (name) => this.#answer(name, machine, clock) }, files };
  }

  async #answer(name: string, machine: Machine, clock: Clock): Promise<TxtAnswer> {
    await clock.sleep(this.#draw() * SLOWEST_MS);
    const isSilent = this.cutOff.has(machine) || this.weather === 'silent';
    if (isSilent) await clock.sleep(SILENCE_MS);
    // A query that was sent while the machine was cut off fails, even if DNS has recovered since.
    if (isSilent || this.weather === 'down') return { kind: 'failed', reason: isSilent ? 'ETIMEOUT' : 'ECONNREFUSED' };
    if (name === pointerName(DOMAIN)) return { kind: 'found', records: [`omega=${LIST_NAME}`] };
    const record = name === LIST_NAME ? (this.ownLists.get(machine) ?? this.#record()) : undefined;
    return record === undefined ? { kind: 'none' } : { kind: 'found', records: [record] };
  }

  #record(): string | undefined {
    const newest = this.replayed ?? this.newest;
    if (this.weather === 'old') return this.#published[Math.floor(this.#draw() * this.#published.length)];
    return this.weather === 'forged' && newest !== undefined ? this.#forged(newest) : newest;
  }

  #forged(genuine: string): string {
    const expiresS = this.#newestS + 1000;
    const kind = Math.floor(this.#draw() * 3);
    if (kind === 0) return signedLine({ expiresS, nodes: EVIL, keys: OTHER_KEYS });
    if (kind === 1) return signedLine({ expiresS: 1, nodes: EVIL });
    const bytes = Buffer.from(genuine);
    const at = Math.floor(this.#draw() * bytes.length);
    bytes[at] = (bytes[at] ?? 0) ^ (1 << Math.floor(this.#draw() * 7));
    return bytes.toString('latin1');
  }

  #draw(): number {
    this.#drawn ??= this.#rng();
    return this.#drawn.next();
  }
}

function nameOf(expiresS: number, nodes: readonly string[]): string {
  return `${expiresS} ${[...nodes].sort().join()}`;
}
