import type { Agent as NodeAgent } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { Agent, buildConnector, type Dispatcher } from 'undici';
import { type Environment, proxyFor, targetOf } from '../transport/proxy-variables.js';
import { openTunnel } from '../transport/tunnel.js';
import { connectOptions } from './agent.js';
import type { HttpOptions } from './http-call.js';

/** Returns `undefined` if the connection should be direct. */
async function tunnelTo(env: Environment, url: URL, signal: AbortSignal): Promise<Socket | undefined> {
  const to = targetOf(url);
  const setting = proxyFor(env, to, url.protocol === 'https:');
  return setting && openTunnel(setting, to, signal);
}

/** The options that a request must pass to an agent from `proxied`. */
export interface TunnelOptions {
  readonly url: URL;
  /** Aborts when the request fails, so that no attempt outlives it. */
  readonly opening: AbortSignal;
}

/** Makes an agent of node:http or node:https connect through the proxy. */
export function proxied(agent: NodeAgent, env: Environment): NodeAgent {
  const connect = (agent as unknown as { createConnection(options: object): Duplex }).createConnection.bind(agent);
  const open = async (options: TunnelOptions): Promise<Duplex> => {
    const socket = await tunnelTo(env, options.url, options.opening);
    if (socket === undefined) return connect(options);
    return options.url.protocol === 'https:' ? connect({ ...options, socket }) : socket;
  };
  const createConnection = (options: TunnelOptions, done: (error: unknown, socket?: Duplex) => void): void =>
    void open(options).then((socket) => done(null, socket), done);
  return Object.assign(agent, { createConnection });
}

/**
 * Runs one call on its own dispatcher, which connects through the proxy. A shared dispatcher wouldn't know which call a
 * connection is for, so it would keep connecting after the call has failed.
 */
export async function callThroughProxy<T>(
  options: HttpOptions & { readonly proxyEnv: Environment },
  signal: AbortSignal,
  call: (dispatcher: Dispatcher) => Promise<T>,
): Promise<T> {
  const connector = buildConnector(connectOptions(options));
  let tunnel: Promise<Socket | undefined> | undefined;
  let isSettled = false;
  const connect: buildConnector.connector = (target, done) => {
    // undici reconnects once if the caller stops reading a response.
    if (isSettled) return done(new Error('the call has ended'), null);
    tunnel = tunnelTo(options.proxyEnv, new URL(`${target.protocol}//${target.host}`), signal);
    tunnel
      .then((httpSocket) => {
        if (httpSocket === undefined) connector(target, done);
        else if (target.protocol === 'https:') connector({ ...target, httpSocket }, done);
        else done(null, httpSocket);
      })
      .catch((error: Error) => done(error, null));
  };
  try {
    // `pipelining: 0` closes the connection after the response.
    return await call(new Agent({ connect, pipelining: 0 }));
  } catch (error) {
    // If the tunnel failed, its error says more than a timeout or "fetch failed".
    await tunnel;
    throw error;
  } finally {
    isSettled = true;
  }
}
