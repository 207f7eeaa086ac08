import { createHmac, type KeyObject, timingSafeEqual } from 'node:crypto';
import type { NodeConfig } from '../config/node-config.js';

/** The header that carries the body's signature. Lower case, because node:http lowercases request header names. */
export const SIGNATURE_HEADER = 'x-repram-signature';

/**
 * Sent by a node without a secret in response to a signed join request. Most nodes that sign would reject this node's
 * unsigned messages anyway. Joiners match this text, so it must not change.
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
 * Returns the bearer tokens that nodes use to call each other's client API, one per cluster secret, with the signing
 * secret first. If unsigned messages are accepted, anyone can act as a node anyway, so the last token is derived from
 * an empty secret.
 */
export function nodeTokensOf({ clusterSecrets, alsoAcceptUnsigned }: SecretConfig): readonly string[] {
  const isOpen = clusterSecrets.length === 0 || alsoAcceptUnsigned;
  return [...clusterSecrets, ...(isOpen ? [''] : [])].map((secret) => signBody(secret, PURPOSE));
}
