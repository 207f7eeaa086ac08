/** Loopback, RFC 1918, shared address space (RFC 6598) and unique local addresses, as a socket reports them. */
const PRIVATE = [
  /^(::ffff:)?(127|10|192\.168|172\.(1[6-9]|2\d|3[01])|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7]))\./,
  /^(::1$|f[cd][\da-f]{2}:)/,
];

export interface MaskedSocket {
  readonly encrypted?: boolean;
  readonly remoteAddress?: string | undefined;
}

/**
 * WebSocket clients mask their frames so that an attacker can't make the payload look like a request to an HTTP proxy
 * (RFC 6455 section 10.3). Masking costs a pass over every byte at both ends. We assume no proxy inspects TLS or
 * private-network traffic, so those connections use a zero mask, which leaves the bytes unchanged.
 */
export class Masking {
  isNeeded = true;

  /** @param socket the WebSocket's underlying socket, once connected */
  decide({ encrypted, remoteAddress = '' }: MaskedSocket): void {
    this.isNeeded = !encrypted && !PRIVATE.some((network) => network.test(remoteAddress));
  }

  /** The `generateMask` option of `ws`. */
  readonly generate = (mask: Uint8Array): void => {
    if (this.isNeeded) crypto.getRandomValues(mask);
    else mask.fill(0);
  };
}
