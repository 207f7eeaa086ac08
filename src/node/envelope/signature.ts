import { createHmac, type KeyObject, timingSafeEqual } from 'node:crypto';
import type { NodeConfig } from '../config/node-config.js';

/** The header that carries the body's signature. Lower case, because node:http lowercases request header names. */
export const SIGNATURE_HEADER = 'x-repram-signature';

/**
 * The error that a node without a secret returns for a signed join request. The joiner would usually reject this node's
 * unsigned messages anyway. Don't change the text: joining nodes look for it.
 */
export const NO_SECRET = 'Signed, and this node has no cluster secret';

export type SignatureCheck = 'ok' | 'missing' | 'invalid';

const SIGNATURE = /^[\da-f]{64}$/i;

/** HMAC-SHA256 over the body exactly as it is sent, in hexadecimal. A text secret is used as UTF-8. */
export function signBody(secret: string | KeyObject, body: Uint8Array): string {
  return digest(secret, body).toString('hex');
}

/**
 * Verifies a signature header against the body exactly as it was received. The time taken does not depend on the
 * result.
 */
export function verifyBody(secret: string | KeyObject, body: Uint8Array, header: string | undefined): SignatureCheck {
  if (header === undefined || header === '') return 'missing';
  if (!SIGNATURE.test(header)) return 'invalid';
  return timingSafeEqual(digest(secret, body), Buffer.from(header, 'hex')) ? 'ok' : 'invalid';
}

function digest(secret: string | KeyObject, body: Uint8Array): Buffer {
  return createHmac('sha256', secret).update(body).digest();
}

const PURPOSE = Buffer.from('repram node token');

type SecretConfig = Pick<NodeConfig, 'clusterSecrets' | 'alsoAcceptUnsigned'>;

/**
 * Returns the bearer tokens that nodes use to call each other's client API. There is one token per cluster secret, and
 * the signing secret's token comes first. If unsigned messages are accepted, the list ends with a token derived from an
 * empty secret. That is safe because anyone can then act as a node anyway.
 */
export function nodeTokensOf({ clusterSecrets, alsoAcceptUnsigned }: SecretConfig): readonly string[] {
  const isOpen = clusterSecrets.length === 0 || alsoAcceptUnsigned;
  return [...clusterSecrets, ...(isOpen ? [''] : [])].map((secret) => signBody(secret, PURPOSE));
}
