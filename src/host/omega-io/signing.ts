import { createHash } from 'node:crypto';
import { getPublicKey, hashes, Point, sign, verify } from '@noble/ed25519';
import { formatHostPort, parseHostPort } from '../../basics/address.js';
import { orElse } from '../../basics/error.js';
import type { Files, Signatures } from '../../omega/ports.js';
import {
  FAULT_TEXT,
  formatRootList,
  type KeyPair,
  parsePrivateKey,
  parseRootList,
  type RootList,
  signRootList,
} from '../../omega/root-list.js';
import type { Clock } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import { counted, quoted, unixTimeText } from '../../runtime/text.js';
import type { Published } from './dns-publisher.js';

hashes.sha512 = (message) => new Uint8Array(createHash('sha512').update(message).digest());

const STRICT = { zip215: false } as const;

/** Ed25519 with strict verification: small-order keys and non-canonical encodings are rejected. */
export const ed25519: Signatures = {
  verify: (signature, message, publicKey) => orElse(() => verify(signature, message, publicKey, STRICT), false),
  sign: (message, seed) => sign(message, seed),
  publicKeyOf: (seed) => getPublicKey(seed),
  isPublicKey: (bytes) => orElse(() => !Point.fromBytes(bytes, false).isSmallOrder(), false),
};

type Failure = { readonly ok: false; readonly reason: string };
type Nodes = { readonly ok: true; readonly nodes: readonly string[] } | Failure;

const ADDRESS_FORM = 'host:port, with a port from 1 to 65535 and IPv6 addresses in brackets';

function failure(reason: string): Failure {
  return { ok: false, reason };
}

/** Reads `host:port` items separated by commas, spaces or newlines, and drops duplicates. `#` starts a comment. */
async function readNodes(files: Pick<Files, 'read'>, { nodes }: SigningOptions): Promise<Nodes> {
  if ('text' in nodes) return parseNodes(nodes.text);
  const file = await files.read(nodes.file, MAX_FILE_BYTES);
  return file.kind === 'read'
    ? parseNodes(file.text)
    : failure(`cannot read the nodes file ${quoted(nodes.file)} (${file.reason})`);
}

function parseNodes(text: string): Nodes {
  const nodes = new Set<string>();
  for (const word of text.replace(/#.*/g, '').match(/[^\s,]+/g) ?? []) {
    const address = parseHostPort(word);
    if (address === undefined) return failure(`invalid address ${quoted(word)}: expected ${ADDRESS_FORM}`);
    nodes.add(formatHostPort(address));
  }
  return { ok: true, nodes: [...nodes] };
}

/** How often the nodes file is checked for changes, in milliseconds. */
export const LOOK_MS = 5000;
const MAX_FILE_BYTES = 262_144;

export interface SigningOptions {
  readonly keyFile: string;
  /** The node addresses, inline or in a file. The file is reread on every check. */
  readonly nodes: { readonly text: string } | { readonly file: string };
  readonly lifetimeS: number;
  readonly version: string;
}

/** A signed list, or the reason why signing failed. The reason never contains any part of the key. */
export type Signed =
  | { readonly ok: true; readonly list: RootList; readonly line: string; readonly keys: KeyPair }
  | Failure;

/** Signs a list that expires `lifetimeS` from now, but always later than `formerExpiresS`. */
export async function signNow(
  clock: Clock,
  files: Pick<Files, 'read'>,
  options: SigningOptions,
  formerExpiresS = 0,
): Promise<Signed> {
  const key = await files.read(options.keyFile, 1024);
  if (key.kind === 'failed') return failure(`cannot read the key file ${quoted(options.keyFile)} (${key.reason})`);
  const parsedKey = parsePrivateKey(key.text, ed25519);
  if (!parsedKey.ok) {
    const why =
      parsedKey.fault === 'MISMATCH'
        ? 'its public half does not match its private half'
        : 'expected a base64-encoded 64-byte key or 32-byte seed';
    return failure(`invalid private key in ${quoted(options.keyFile)}: ${why}`);
  }
  const names = await readNodes(files, options);
  if (!names.ok) return names;
  const wantedS = Math.floor(clock.nowMs() / 1000) + options.lifetimeS;
  const expiresS = Math.max(wantedS, formerExpiresS + 1);
  const list = signRootList({ version: options.version, expiresS, nodes: names.nodes }, parsedKey.keys, ed25519);
  const line = formatRootList(list);
  const parsed = parseRootList(line);
  return parsed.ok ? { ok: true, list, line, keys: parsedKey.keys } : failure(FAULT_TEXT[parsed.code]);
}

/**
 * Keeps a signed list current. It signs again halfway through the list's lifetime and whenever the nodes change. If
 * signing fails, the previous list stays published until it expires.
 */
export class Signer {
  readonly #clock: Clock;
  readonly #files: Pick<Files, 'read'>;
  readonly #options: SigningOptions;
  readonly #tell: (line: string) => void;
  readonly #ticker: Ticker;
  #isSigning = false;
  #published: Published = { line: '', serial: 0 };
  #list: RootList | undefined;
  #lastReason = '';

  /** @param tell receives a message for the operator for each signed list and each new signing error */
  constructor(clock: Clock, files: Pick<Files, 'read'>, options: SigningOptions, tell: (line: string) => void) {
    this.#clock = clock;
    this.#files = files;
    this.#options = options;
    this.#tell = tell;
    this.#ticker = new Ticker(clock, LOOK_MS, () => void this.#look());
  }

  get published(): Published {
    return this.#published;
  }

  /** Signs the first list and, if that succeeds, keeps renewing it until stopped. */
  async start(): Promise<Signed> {
    const signed = await this.#sign();
    if (signed.ok) this.#ticker.start();
    return signed;
  }

  stop(): void {
    this.#ticker.stop();
  }

  async #look(): Promise<void> {
    if (this.#isSigning) return;
    this.#isSigning = true;
    const leftMs = (this.#list?.expiresS ?? 0) * 1000 - this.#clock.nowMs();
    const isDue = leftMs <= (this.#options.lifetimeS * 1000) / 2;
    if (isDue || (await this.#hasChanged())) await this.#sign();
    this.#isSigning = false;
  }

  async #hasChanged(): Promise<boolean> {
    const names = await readNodes(this.#files, this.#options);
    if (!names.ok) return true;
    return [...names.nodes].sort().join() !== [...(this.#list?.nodes ?? [])].sort().join();
  }

  async #sign(): Promise<Signed> {
    const signed = await signNow(this.#clock, this.#files, this.#options, this.#list?.expiresS);
    if (signed.ok) {
      this.#list = signed.list;
      const nowS = Math.floor(this.#clock.nowMs() / 1000);
      this.#published = { line: signed.line, serial: Math.max(this.#published.serial + 1, nowS) % 2 ** 32 };
      this.#lastReason = '';
      this.#tell(
        `signed a list of ${counted(signed.list.nodes.length, 'node')}, valid until ${unixTimeText(signed.list.expiresS)}`,
      );
    } else if (signed.reason !== this.#lastReason) {
      this.#lastReason = signed.reason;
      this.#tell(`signing failed${this.#list === undefined ? '' : ', keeping the previous list'}: ${signed.reason}`);
    }
    return signed;
  }
}
