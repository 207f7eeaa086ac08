import { createPrivateKey, createPublicKey, generateKeyPairSync, sign, verify } from 'node:crypto';
import { nowSeconds } from './message.js';

/** DER prefixes for the 32 bytes of an Ed25519 key: PKCS #8 for a seed and SPKI for a public key (RFC 8410). */
const SEED_PREFIX = Buffer.from('302e020100300506032b657004220420', 'hex');
const PUBLIC_PREFIX = Buffer.from('302a300506032b6570032100', 'hex');
const KEY_BYTES = 32;
const SIGNATURE_BYTES = 64;

export interface ListContent {
  readonly version: string;
  readonly expires: number;
  readonly nodes: readonly string[];
}

export type ListField = 'v' | 'exp' | 'nodes' | 'sig';
export const LIST_FIELDS: readonly ListField[] = ['v', 'exp', 'nodes', 'sig'];

/** Returns the text that the signature covers. */
export function signedText({ version, expires, nodes }: ListContent): string {
  return `v=${version};exp=${expires};nodes=${[...nodes].sort(byCodeUnit).join(',')}`;
}

/**
 * Parses the four fields of a list, or returns an error message. Deliberately independent of the node's parser, since
 * it checks the node's output.
 */
export function readLine(line: string): Readonly<Record<ListField, string>> | string {
  const fields = new Map<string, string>();
  for (const part of line.split(';')) {
    const [, name = '', value = ''] = /^(v|exp|nodes|sig)=(.*)$/s.exec(part) ?? [];
    if (name === '') return `${JSON.stringify(part)} is not a root list field`;
    if (fields.has(name)) return `${name} appears twice`;
    fields.set(name, value);
  }
  const missing = LIST_FIELDS.filter((name) => !fields.has(name));
  if (missing.length > 0) return `${missing.join(', ')} missing`;
  return Object.fromEntries(fields) as Record<ListField, string>;
}

/** Verifies a signed root list against `publicKey`. Returns the problem, or `undefined` if the list is valid. */
export function faultOfLine(line: string, publicKey: string): string | undefined {
  const fields = readLine(line);
  if (typeof fields === 'string') return fields;
  if (fields.v !== 'omega-v1') return `unsupported version ${JSON.stringify(fields.v)}`;
  if (!/^(0|[1-9]\d*)$/.test(fields.exp)) return `invalid exp ${JSON.stringify(fields.exp)}`;
  if (fields.nodes === '') return 'no nodes';
  const content = { version: fields.v, expires: Number(fields.exp), nodes: fields.nodes.split(',') };
  if (content.expires <= nowSeconds()) return `expired at ${content.expires}`;
  const signature = Buffer.from(fields.sig, 'base64');
  if (signature.toString('base64') !== fields.sig || signature.length !== SIGNATURE_BYTES) {
    return 'sig is not 64 bytes in standard base64';
  }
  return isSigned(signedText(content), signature, publicKey) ? undefined : 'the signature does not match this key';
}

function isSigned(text: string, signature: Uint8Array, publicKey: string): boolean {
  const der = Buffer.concat([PUBLIC_PREFIX, Buffer.from(publicKey, 'base64')]);
  return verify(null, Buffer.from(text), createPublicKey({ key: der, format: 'der', type: 'spki' }), signature);
}

/** A private key for signing root lists. */
export class ListKey {
  /** The public key in base64, as used in a node's configuration. */
  readonly publicKey: string;
  readonly #seed: Buffer;

  constructor(seed: Uint8Array) {
    this.#seed = Buffer.from(seed);
    const spki = createPublicKey(this.#key()).export({ format: 'der', type: 'spki' });
    this.publicKey = spki.subarray(-KEY_BYTES).toString('base64');
  }

  static fresh(): ListKey {
    const der = generateKeyPairSync('ed25519').privateKey.export({ format: 'der', type: 'pkcs8' });
    return new ListKey(der.subarray(-KEY_BYTES));
  }

  /** Returns the contents of a private key file: the seed and the public key, or only the seed. */
  fileText(kind: 'pair' | 'seed'): string {
    const half = kind === 'pair' ? [Buffer.from(this.publicKey, 'base64')] : [];
    return `${Buffer.concat([this.#seed, ...half]).toString('base64')}\n`;
  }

  signature(text: string): string {
    return sign(null, Buffer.from(text), this.#key()).toString('base64');
  }

  /**
   * Builds a signed line with its fields in the given order. The nodes are written as given, but the signature covers
   * them in sorted order.
   */
  line(content: ListContent, order: readonly ListField[] = LIST_FIELDS): string {
    const values: Readonly<Record<ListField, string>> = {
      v: content.version,
      exp: String(content.expires),
      nodes: content.nodes.join(','),
      sig: this.signature(signedText(content)),
    };
    return order.map((name) => `${name}=${values[name]}`).join(';');
  }

  #key(): ReturnType<typeof createPrivateKey> {
    return createPrivateKey({ key: Buffer.concat([SEED_PREFIX, this.#seed]), format: 'der', type: 'pkcs8' });
  }
}

function byCodeUnit(a: string, b: string): number {
  return a < b ? -1 : Number(a > b);
}
