import { createSecretKey, type KeyObject } from 'node:crypto';
import type { Counter, Ports } from '../../gossip/ports/ports.js';
import type { TokenKeys } from '../../gossip/topology/join-tokens.js';
import { type SignatureCheck, signBody, verifyBody } from './signature.js';

/** The label from which the join token key is derived. Changing it invalidates all tokens. */
const TOKEN_PURPOSE = Buffer.from('repram join token');

interface ClusterKey {
  readonly key: KeyObject;
  /** Signs join tokens. With a separate key, a message signature can never pass as a token signature, or vice versa. */
  readonly tokenKey: KeyObject;
  readonly verified: Counter;
}

/**
 * Signs and verifies messages and join tokens with the cluster secrets. The first secret signs, and any of them
 * verifies. To rotate a secret without locking a node out, add the new one to all nodes before any node signs with it.
 */
export class ClusterKeys implements TokenKeys {
  readonly #keys: readonly ClusterKey[];
  /** Counts accepted unsigned messages. `undefined` unless `alsoUnsigned` is set. */
  readonly #unsigned: Counter | undefined;

  /**
   * @param secrets if empty, messages are not signed and all are accepted
   * @param alsoUnsigned also accept unsigned messages, for adding a cluster's first secret or removing its last
   */
  constructor(ports: Pick<Ports, 'metrics'>, secrets: readonly string[], alsoUnsigned = false) {
    this.#unsigned = alsoUnsigned
      ? ports.metrics.counter(
          'repram_unsigned_messages_total',
          'Unsigned peer messages and responses accepted under --also-accept-unsigned.',
        )
      : undefined;
    this.#keys = secrets.map((secret, index) => ({
      key: createSecretKey(Buffer.from(secret)),
      tokenKey: createSecretKey(Buffer.from(signBody(secret, TOKEN_PURPOSE), 'hex')),
      verified: ports.metrics.counter(
        'repram_signatures_verified_total',
        'Peer messages and responses with a valid signature, by secret. Secret 1 is the signing secret.',
        { secret: String(index + 1) },
      ),
    }));
  }

  /** Whether any secret is configured. If so, messages are signed and verified. */
  get areGiven(): boolean {
    return this.#keys.length > 0;
  }

  /** Whether unsigned messages are rejected. */
  get areRequired(): boolean {
    return this.areGiven && this.#unsigned === undefined;
  }

  /** Signs a body exactly as it will be sent. `undefined` if messages are not signed. */
  sign(body: Uint8Array): string | undefined {
    const [first] = this.#keys;
    return first && signBody(first.key, body);
  }

  /**
   * Verifies a signature header against the body exactly as it was received. Every secret is tried in full, so that
   * the time taken reveals neither the result nor the matching secret.
   */
  verify(body: Uint8Array, header: string | undefined): SignatureCheck {
    if (!this.areGiven) return 'ok';
    if (this.#unsigned !== undefined && !header) {
      this.#unsigned.inc();
      return 'ok';
    }
    const checks = this.#keys.map(({ key }) => verifyBody(key, body, header));
    const match = this.#keys[checks.lastIndexOf('ok')];
    match?.verified.inc();
    return match === undefined ? (checks[0] ?? 'invalid') : 'ok';
  }

  signToken(text: string): string | undefined {
    const [first] = this.#keys;
    return first && signBody(first.tokenKey, Buffer.from(text));
  }

  /** Tries every secret, like `verify`, so that timing reveals nothing. */
  verifyToken(text: string, signature: string): boolean {
    const checks = this.#keys.map(({ tokenKey }) => verifyBody(tokenKey, Buffer.from(text), signature));
    return checks.includes('ok');
  }
}
