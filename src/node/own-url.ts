import { formatHostPort, type HostPort } from '../basics/address.js';
import type { NodeConfig } from '../config/node-config.js';
import type { NodeTls } from '../network/tls/node-tls.js';

/** Returns the URL at which programs on the same machine reach a node that listens on `port`. */
export function ownUrl(
  { host, tlsCertFile, tlsMode }: Pick<NodeConfig, 'host' | 'tlsCertFile' | 'tlsMode'>,
  port: number,
): string {
  const scheme = tlsCertFile === undefined || tlsMode === 'allow' ? 'http' : 'https';
  return `${scheme}://${formatHostPort({ host: reachedAt(host), port })}`;
}

/** Returns the URL of the node's loopback address, or `undefined` if a command would reject the certificate there. */
export function loopbackUrlOf(config: NodeConfig, { host, port }: HostPort, tls?: NodeTls): string | undefined {
  const isPlain = tls === undefined || tls.mode === 'allow';
  const name = isPlain ? host : [host, 'localhost'].find((each) => tls.covers(each));
  return name && ownUrl({ ...config, host: name }, port);
}

/**
 * Like `ownUrl`, for commands. Without an admin token, they must come through loopback. They also check the
 * certificate, which may name only the advertised address.
 */
export function commandUrl(config: NodeConfig, address: HostPort, loopbackUrl: string | undefined): string {
  if (config.adminToken === undefined && loopbackUrl !== undefined) return loopbackUrl;
  const url = ownUrl(config, address.port);
  return url.startsWith('https:') ? `https://${formatHostPort(address)}` : url;
}

/** Returns the local address for reaching a server that is bound to `host`. */
function reachedAt(host = '0.0.0.0'): string {
  if (host === '::') return '::1';
  return host === '0.0.0.0' ? '127.0.0.1' : host;
}
