import type { Agent } from 'node:http';
import type { Duplex } from 'node:stream';
import { type Environment, proxyFor, targetOf } from '../transport/proxy-variables.js';
import { openTunnel } from '../transport/tunnel.js';

/** The options that a request must pass to an agent from `proxied`. */
export interface TunnelOptions {
  readonly url: URL;
  /** Aborts when the request fails, so that no attempt outlives it. */
  readonly opening: AbortSignal;
}

/** Makes an agent of node:http or node:https connect through the proxy. */
export function proxied(agent: Agent, env: Environment): Agent {
  const connect = (agent as unknown as { createConnection(options: object): Duplex }).createConnection.bind(agent);
  const open = async (options: TunnelOptions): Promise<Duplex> => {
    const to = targetOf(options.url);
    const isTls = options.url.protocol === 'https:';
    const setting = proxyFor(env, to, isTls);
    if (setting === undefined) return connect(options);
    const socket = await openTunnel(setting, to, options.opening);
    return isTls ? connect({ ...options, socket }) : socket;
  };
  const createConnection = (options: TunnelOptions, done: (error: unknown, socket?: Duplex) => void): void =>
    void open(options).then((socket) => done(null, socket), done);
  return Object.assign(agent, { createConnection });
}
