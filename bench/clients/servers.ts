// Servers as people run them: open, or with TLS everywhere and a token.
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { withFolder } from '../../scripts/lib/folder.js';
import { CLI, freePorts } from '../../scripts/lib/node-process.js';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import { createHttpRequest } from '../../src/network/requests/http.js';
import { configOf, nats } from '../rivals/nats.js';
import { SERVERS, type Servers, withProcesses } from '../rivals/system.js';

export interface Credentials {
  readonly token: string;
  readonly caFile: string;
  readonly cert: string;
  readonly key: string;
}

export type UsePorts<T> = (ports: readonly number[], processes?: Servers['processes']) => Promise<T>;

/** All servers share one certificate, since they share an address. */
export function withCredentials<T>(use: (credentials: Credentials) => Promise<T>): Promise<T> {
  return withFolder((folder) => {
    execFileSync(process.execPath, [CLI, 'tls', 'init', '--nodes', LOOPBACK, '--out', folder], { stdio: 'ignore' });
    const caFile = join(folder, 'ca.crt');
    const cert = join(folder, `${LOOPBACK}.crt`);
    const key = join(folder, `${LOOPBACK}.key`);
    return use({ token: randomBytes(32).toString('hex'), caFile, cert, key });
  });
}

export interface Protections {
  readonly token?: string;
  /** Must list `token`. */
  readonly tokensFile?: string;
  /** Turns on TLS and the cluster secret, as docs/operate/security.md advises. */
  readonly tls?: Credentials;
}

/** Relays the ports, and returns the host at which the servers then reach each other. */
export type OpenRelay = (ports: readonly number[]) => Promise<string>;

interface NodeSetup extends Protections {
  /** The executable of another build. */
  readonly cli?: string;
  readonly relay?: OpenRelay;
  /** Gives each node a data directory in this folder. */
  readonly folder?: string;
  readonly flags?: readonly string[];
  /** Returns the ports of a node's seeds. By default, the nodes list each other. */
  readonly seedsOf?: (node: number) => readonly number[];
}

export async function withOurNodes<T>(
  count: number,
  { token, tokensFile, tls, folder, flags = [], seedsOf, relay, cli = CLI }: NodeSetup,
  use: UsePorts<T>,
): Promise<T> {
  const ports = await freePorts(count);
  const host = (await relay?.(ports)) ?? LOOPBACK;
  const secrets = [
    ...(token === undefined ? [] : [`REPRAM_CLIENT_TOKEN=${token}`]),
    ...(tls === undefined ? [] : [`REPRAM_CLUSTER_SECRET=${randomBytes(32).toString('hex')}`]),
  ];
  const commands = ports.map((port, at) => [
    ...['env', ...secrets, process.execPath, cli, '--network', 'private', '--host', LOOPBACK, '--address', host],
    ...['--http-port', String(port), '--log-level', 'warn', ...flags],
    // The default ids are unique only among the nodes that start together.
    ...(seedsOf ? ['--node-id', `joiner-${port}`] : []),
    ...(folder === undefined ? [] : ['--data-dir', join(folder, String(port))]),
    ...(tokensFile === undefined ? [] : ['--client-tokens-file', tokensFile]),
    ...(seedsOf || count > 1 ? ['--peers', (seedsOf?.(at) ?? ports).map((peer) => `${host}:${peer}`).join()] : []),
    ...(tls === undefined ? [] : ['--tls-cert-file', tls.cert, '--tls-key-file', tls.key, '--tls-ca-file', tls.caFile]),
  ]);
  const request = createHttpRequest({ ca: tls && readFileSync(tls.caFile, 'utf8') });
  const isReady = (port: number): Promise<boolean> => {
    const origin = `${tls ? 'https' : 'http'}://${LOOPBACK}:${port}`;
    return request({ method: 'GET', origin, path: '/readyz', timeoutMs: 1000, maxBytes: 65_536 }).then(
      ({ status }) => status === 200,
      () => false,
    );
  };
  return withProcesses(
    commands,
    () => allPass(ports, isReady),
    (processes) => use(ports, processes),
  );
}

/** The client creates the bucket. */
export function withNats<T>(secure: Credentials | undefined, use: UsePorts<T>): Promise<T> {
  return withFolder(async (folder) => {
    const all = await freePorts(2 * SERVERS);
    const ports = all.slice(0, SERVERS);
    const routes = all.slice(SERVERS);
    const tls = secure && { cert_file: secure.cert, key_file: secure.key, ca_file: secure.caFile };
    const commands = ports.map((port, index) => {
      const file = join(folder, `${port}.conf`);
      const open = configOf(port, routes, index, folder);
      const more = secure && { tls, authorization: { token: secure.token }, cluster: { ...open.cluster, tls } };
      writeFileSync(file, JSON.stringify({ ...open, ...more }));
      return [nats.template, '--config', file];
    });
    return withProcesses(
      commands,
      () => allPass(ports, isListening),
      (processes) => use(ports, processes),
    );
  });
}

export function isListening(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, LOOPBACK, () => resolve(socket.end().writableEnded));
    socket.on('error', () => resolve(false)).resume();
  });
}

export async function allPass(ports: readonly number[], check: (port: number) => Promise<boolean>): Promise<boolean> {
  return (await Promise.all(ports.map(check))).every(Boolean);
}
