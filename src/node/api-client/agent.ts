import { Agent, type Dispatcher, Pool, ProxyAgent } from 'undici';
import { proxyFor } from '../transport/proxy-variables.js';
import { ATTEMPT_MS, type HttpOptions } from './http.js';

export function createAgent({
  ca,
  proxyEnv,
  rejectUnauthorized = true,
}: HttpOptions & { readonly rejectUnauthorized?: boolean }): Dispatcher {
  const connect = {
    autoSelectFamilyAttemptTimeout: ATTEMPT_MS,
    rejectUnauthorized,
    ...(ca !== undefined && { ca }),
  };
  if (proxyEnv === undefined) return new Agent({ connect });
  // undici's `EnvHttpProxyAgent` would send loopback traffic to the proxy, and ignores address ranges in `NO_PROXY`.
  const factory = (origin: string | URL): Dispatcher => {
    const { protocol, hostname, port } = new URL(origin);
    const isTls = protocol === 'https:';
    const to = { host: hostname.replace(/^\[|\]$/g, ''), port: Number(port || (isTls ? 443 : 80)) };
    const setting = proxyFor(proxyEnv, to, isTls);
    if (setting === undefined) return new Pool(origin, { connect });
    if (setting.server === undefined) throw new Error(`${setting.variable} is not a valid proxy URL`);
    return new ProxyAgent({ uri: setting.server.origin, headers: setting.server.headers, requestTls: connect });
  };
  return new Agent({ factory });
}
