import { distinctHostPorts, type HostPort, parseHostPort } from '../basics/address.js';
import { hashOfText } from '../basics/hash.js';
import type { Clock } from '../ports/ports.js';
import { decodeBase64, encodeBase64 } from '../wire/fields.js';
import { MAX_LINE_BYTES, type RootListStamp } from '../wire/root-list-stamp.js';
import type { Signatures } from './ports.js';

/** The format version that this node trusts and signs. */
export const ROOT_LIST_VERSION = 'omega-v1';
export const MAX_NODES = 1000;
export const SIGNATURE_BYTES = 64;

/** The signed content of a list. */
export interface UnsignedRootList {
  readonly version: string;
  /** The expiry time in Unix seconds. */
  readonly expiresS: number;
  /** The addresses exactly as listed. The signature covers their spelling but not their order. */
  readonly nodes: readonly string[];
}

/** A parsed but unverified list. */
export interface RootList extends UnsignedRootList {
  readonly signature: Uint8Array;
}

export type ParsedRootList =
  | { readonly ok: true; readonly list: RootList }
  | { readonly ok: false; readonly code: ListFault };

type Field = 'v' | 'exp' | 'nodes' | 'sig';
type RootListFields = Readonly<Record<Field, string>>;

const FIELDS: readonly string[] = ['v', 'exp', 'nodes', 'sig'] satisfies readonly Field[];
/** No leading zeros, so that each time has exactly one signed form. */
const CANONICAL_SECONDS = /^(0|[1-9]\d{0,15})$/;

/**
 * Cleans up a pasted line: removes surrounding whitespace and the quotes that DNS tools put around each TXT segment. A
 * valid list never contains a quote.
 */
export function asSigned(text: string): string {
  return text.trim().replace(/^"|"\s*"|"$/g, '');
}

/** Parses one line strictly: nothing is trimmed, skipped or completed. The signature is not verified. */
export function parseRootList(line: string): ParsedRootList {
  // Cheap check first: a string has at least as many UTF-8 bytes as UTF-16 code units.
  if (line.length > MAX_LINE_BYTES || Buffer.byteLength(line) > MAX_LINE_BYTES) return fault('TOO_LONG');
  const fields = readFields(line);
  if (typeof fields === 'string') return fault(fields);
  const expiresS = CANONICAL_SECONDS.test(fields.exp) ? Number(fields.exp) : Number.NaN;
  if (!Number.isSafeInteger(expiresS)) return fault('BAD_EXPIRY');
  if (fields.nodes === '') return fault('NO_NODES');
  const nodes = fields.nodes.split(',');
  if (nodes.length > MAX_NODES) return fault('TOO_MANY_NODES');
  if (nodes.some((node) => parseHostPort(node) === undefined)) return fault('BAD_NODE');
  const signature = decodeBase64(fields.sig, SIGNATURE_BYTES);
  if (signature?.length !== SIGNATURE_BYTES) return fault('BAD_SIGNATURE_ENCODING');
  return { ok: true, list: { version: fields.v, expiresS, nodes, signature } };
}

/** Returns the bytes that the signature covers: the other fields in a fixed order, with nodes sorted by code unit. */
function canonicalBytes(list: UnsignedRootList): Uint8Array {
  return Buffer.from(canonicalText(list));
}

export function canonicalText({ version, expiresS, nodes }: UnsignedRootList): string {
  return `v=${version};exp=${expiresS};nodes=${nodes.toSorted().join(',')}`;
}

/** Formats the published line: the signed text followed by its signature. */
export function formatRootList(list: RootList): string {
  return `${canonicalText(list)};sig=${encodeBase64(list.signature)}`;
}

/** Returns a list's addresses in order, without duplicates. */
export function rootsOf(list: UnsignedRootList): readonly HostPort[] {
  return distinctHostPorts(list.nodes.flatMap((node) => parseHostPort(node) ?? []));
}

export function stampOf({ expiresS, nodes }: UnsignedRootList): RootListStamp {
  return { expiresS, hash: hashOfText(nodes.toSorted().join(',')) };
}

/**
 * Whether `list` replaces `previous`. The later expiry wins. On a tie, the text that sorts last wins, so that all nodes
 * agree regardless of which list they saw first.
 */
export function isNewer(list: UnsignedRootList, previous: UnsignedRootList): boolean {
  if (list.expiresS !== previous.expiresS) return list.expiresS > previous.expiresS;
  return canonicalText(list) > canonicalText(previous);
}

function fault(code: ListFault): ParsedRootList {
  return { ok: false, code };
}

function readFields(line: string): RootListFields | ListFault {
  const found = new Map<string, string>();
  for (const part of line.split(';')) {
    const equals = part.indexOf('=');
    if (equals <= 0) return 'MALFORMED';
    const name = part.slice(0, equals);
    if (!FIELDS.includes(name)) return 'UNKNOWN_FIELD';
    if (found.has(name)) return 'DUPLICATE_FIELD';
    found.set(name, part.slice(equals + 1));
  }
  const v = found.get('v');
  const exp = found.get('exp');
  const nodes = found.get('nodes');
  const sig = found.get('sig');
  if (v === undefined || exp === undefined || nodes === undefined || sig === undefined) return 'MISSING_FIELD';
  return { v, exp, nodes, sig };
}

/** Every way in which a root list can be invalid. */
const LIST_FAULTS = {
  TOO_LONG: 'the list is longer than 65535 bytes; list fewer nodes',
  MALFORMED: 'the list has a field that is not name=value; publish the line exactly as it was signed',
  UNKNOWN_FIELD: 'the list has an unknown field; expected only v, exp, nodes and sig',
  DUPLICATE_FIELD: 'the list has a duplicate field',
  MISSING_FIELD: 'the list is missing v, exp, nodes or sig; it may be truncated',
  BAD_EXPIRY: 'invalid exp: expected whole Unix seconds without leading zeros',
  NO_NODES: 'the list contains no nodes',
  TOO_MANY_NODES: 'the list contains more than 1000 nodes',
  BAD_NODE: 'invalid node address: expected host:port, with IPv6 addresses in brackets',
  BAD_SIGNATURE_ENCODING: 'invalid sig: expected 64 bytes in standard base64 with padding',
  WRONG_VERSION: 'the list has an unsupported version',
  EXPIRED: 'the list has expired; sign and publish a new one, and check the system clock',
  BAD_SIGNATURE: 'the signature matches no trusted key; check the key and that the list was not modified',
  OLDER: 'this node has already seen a newer list; if the source is up to date, sign a list with a later expiry',
};

/** Every way in which a source can fail to return a root list. */
const SOURCE_FAULTS = {
  NO_POINTER: 'the domain has no omega=<name> TXT record at _bootstrap; publish one',
  SEVERAL_POINTERS: 'the domain has several omega=<name> TXT records at _bootstrap; keep only one',
  BAD_POINTER: 'the omega=<name> TXT record at _bootstrap has an invalid host name',
  NO_RECORD: 'the name that _bootstrap points to has no TXT record; publish the signed line there',
  DNS_FAILED: 'the DNS lookup failed; check the network and the resolver address',
  DNS_TRUNCATED:
    'the DNS answer is too long for UDP, and DNS over TCP failed; allow TCP to the resolver, list fewer nodes or use --omega-url',
  HTTP_STATUS: 'the server did not respond with status 200',
  HTTP_FAILED: 'cannot reach the server',
  ANSWER_TOO_LONG: 'the source returned more than 65536 bytes or more than 16 lists',
  UNREADABLE: 'cannot read the file',
  TIMED_OUT: 'the source timed out after 10 s',
};

export type ListFault = keyof typeof LIST_FAULTS;
export type SourceFault = keyof typeof SOURCE_FAULTS;
export type OmegaFault = ListFault | SourceFault;

/** A one-line explanation of each error for operators, with a fix if there is one. */
export const FAULT_TEXT: Readonly<Record<OmegaFault, string>> = { ...LIST_FAULTS, ...SOURCE_FAULTS };
export const OMEGA_FAULTS = Object.keys(FAULT_TEXT) as readonly OmegaFault[];

/** Length of a public key and of a private key seed. */
export const KEY_BYTES = 32;

/** Maximum number of trusted public keys. An invalid list costs one signature check per key. */
export const MAX_TRUSTED_KEYS = 8;

/** An Ed25519 key pair. `seed` is the private key. */
export interface KeyPair {
  readonly seed: Uint8Array;
  readonly publicKey: Uint8Array;
}

/** Why a private key failed to parse. */
export type PrivateKeyFault = 'ENCODING' | 'MISMATCH';

/** Parses a base64-encoded 32-byte public key. Returns `undefined` if it is invalid. */
export function parsePublicKey(text: string, signatures: Pick<Signatures, 'isPublicKey'>): Uint8Array | undefined {
  const bytes = decodeBase64(text, KEY_BYTES);
  return bytes?.length === KEY_BYTES && signatures.isPublicKey(bytes) ? bytes : undefined;
}

/** Formats a public key as base64, the form used for configuration, display and comparison. */
export function formatPublicKey(publicKey: Uint8Array): string {
  return encodeBase64(publicKey);
}

/**
 * Parses a private key file: base64 of the seed and public key (64 bytes), or of the seed alone (32). Surrounding
 * whitespace is ignored, since editors add it. If the public key doesn't match the seed, the file is corrupt.
 */
export function parsePrivateKey(
  text: string,
  signatures: Pick<Signatures, 'publicKeyOf'>,
): { readonly ok: true; readonly keys: KeyPair } | { readonly ok: false; readonly fault: PrivateKeyFault } {
  const bytes = decodeBase64(text.trim(), 2 * KEY_BYTES);
  if (bytes?.length !== KEY_BYTES && bytes?.length !== 2 * KEY_BYTES) return { ok: false, fault: 'ENCODING' };
  const seed = bytes.subarray(0, KEY_BYTES);
  const publicKey = signatures.publicKeyOf(seed);
  const claimed = bytes.subarray(KEY_BYTES);
  if (claimed.length > 0 && Buffer.compare(claimed, publicKey) !== 0) return { ok: false, fault: 'MISMATCH' };
  return { ok: true, keys: { seed, publicKey } };
}

/** Formats a private key file: the seed and public key in base64, followed by a newline. */
export function formatPrivateKey({ seed, publicKey }: KeyPair): string {
  return `${encodeBase64(Buffer.concat([seed, publicKey]))}\n`;
}

/** A list that was signed with a trusted key. Only `RootListVerifier` creates one. */
export interface VerifiedRootList extends RootList {
  /** The addresses of the roots, without duplicates. */
  readonly roots: readonly HostPort[];
  /** The key that signed the list, in base64. */
  readonly key: string;
}

export type ListVerification =
  | { readonly ok: true; readonly list: VerifiedRootList }
  | { readonly ok: false; readonly code: ListFault };

/** Verifies the signatures of root lists. */
export class RootListVerifier {
  readonly #signatures: Signatures;
  readonly #keys: readonly Uint8Array[];

  /** @param keys the trusted keys, at most `MAX_TRUSTED_KEYS`; any of them may have signed a list */
  constructor(signatures: Signatures, keys: readonly Uint8Array[]) {
    this.#signatures = signatures;
    this.#keys = keys;
  }

  /**
   * Parses a line and verifies it as of `nowMs`. The version and expiry are checked first, because they are cheaper
   * than the signature.
   */
  verify(line: string, nowMs: number): ListVerification {
    const parsed = parseRootList(line);
    if (!parsed.ok) return parsed;
    const { list } = parsed;
    if (list.version !== ROOT_LIST_VERSION) return { ok: false, code: 'WRONG_VERSION' };
    if (list.expiresS * 1000 <= nowMs) return { ok: false, code: 'EXPIRED' };
    const signed = canonicalBytes(list);
    const key = this.#keys.find((candidate) => this.#signatures.verify(list.signature, signed, candidate));
    if (key === undefined) return { ok: false, code: 'BAD_SIGNATURE' };
    return { ok: true, list: { ...list, roots: rootsOf(list), key: formatPublicKey(key) } };
  }
}

/** Signs a list. The fields must be well formed: see `parseRootList`. */
export function signRootList(list: UnsignedRootList, keys: KeyPair, signatures: Signatures): RootList {
  return { ...list, signature: signatures.sign(canonicalBytes(list), keys.seed) };
}

/**
 * How long an accepted list stays in use after it expires, in milliseconds. This tolerates a local clock that runs
 * ahead. A newly fetched list gets no such grace period.
 */
export const SKEW_MS: number = 5 * 60 * 1000;

/**
 * - `none`: no list has been verified yet.
 * - `valid`: the list has not expired.
 * - `grace`: the list expired less than `SKEW_MS` ago, and is still used.
 * - `expired`: the list is no longer used. The node goes on serving with the members it knows.
 */
export type ListState = 'none' | 'valid' | 'grace' | 'expired';

/** The result of offering a list: it became the newest, it equals the current list, or it is older. */
export type Offer = 'taken' | 'same' | 'older';

/** Called synchronously with each accepted list, in subscription order. */
export type HolderListener = (list: VerifiedRootList) => void;

/**
 * Holds the newest verified list that this node has seen. Even after that list expires, only a newer one can replace
 * it.
 */
export class RootListHolder {
  readonly #clock: Clock;
  /** Stays small: each component subscribes once, before the node starts. */
  readonly #listeners: HolderListener[] = [];
  #newest: VerifiedRootList | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  subscribe(listener: HolderListener): void {
    this.#listeners.push(listener);
  }

  /** Accepts the list if it is newer than the current one. */
  offer(list: VerifiedRootList): Offer {
    const previous = this.#newest;
    if (previous !== undefined && isNewer(previous, list)) return 'older';
    if (previous !== undefined && !isNewer(list, previous)) return 'same';
    this.#newest = list;
    for (const listener of this.#listeners) listener(list);
    return 'taken';
  }

  /** The newest list, even if it has expired. Used for display and for the cache. */
  get newest(): VerifiedRootList | undefined {
    return this.#newest;
  }

  /** The newest list, or `undefined` if it may no longer be used. */
  current(): VerifiedRootList | undefined {
    const state = this.state();
    return state === 'valid' || state === 'grace' ? this.#newest : undefined;
  }

  state(): ListState {
    if (this.#newest === undefined) return 'none';
    const leftMs = this.#newest.expiresS * 1000 - this.#clock.nowMs();
    if (leftMs > 0) return 'valid';
    return leftMs > -SKEW_MS ? 'grace' : 'expired';
  }
}
