import { execFileSync } from 'node:child_process';
import { get } from 'node:http';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { withFolder } from '../../scripts/lib/folder.js';
import { freePort } from '../../scripts/lib/node-process.js';
import { PROBE_TIMEOUT_MS, RawConnection } from '../../scripts/lib/raw-connection.js';
import { kindOf, OWN_WORD } from '../../scripts/live-wire-compat/cluster/nodes.js';
import { pathOf, put, VALUE } from '../load.js';
import { withNode } from '../nodes.js';
import { http } from './raw-client.js';
import { type Servers, type System, withProcesses } from './system.js';

export const BARE_PROGRAM: string = fileURLToPath(new URL('./bare-http-server.js', import.meta.url));
/** Relative to the repository root, which is the working directory of all tools. */
const GO_SOURCE = resolve('bench/rivals/bare-http-server.go');

/** The server's configuration, passed as a JSON argument. */
export interface BareOrder {
  readonly port: number;
  /** Header names and values, alternating in one flat list. */
  readonly headers: readonly string[];
  readonly body: string;
  /** Makes the Node.js server speak HTTPS, with these files. */
  readonly tls?: { readonly cert: string; readonly key: string };
}

/**
 * A bare server stores nothing and answers every read with the same bytes as repram-node. Its speed is an upper bound
 * for any server in that language.
 */
const BARE = { protocol: http, loads: ['get', 'crowd'] } as const;

export const bareHttp: System = {
  ...BARE,
  id: 'http',
  label: 'node:http',
  template: 'node',
  withServers: (use) => withServer([process.execPath, BARE_PROGRAM], use),
};

/** A minimal Go server. Its speed is an upper bound for the upstream Go nodes, which do more work per read. */
export const bareGo: System = {
  ...BARE,
  id: 'go',
  label: 'Go net/http',
  template: 'go',
  program: 'go',
  withServers: (use) =>
    withFolder((folder) => {
      const program = join(folder, 'server');
      const cache = { GOCACHE: join(folder, 'cache'), GO111MODULE: 'off' };
      execFileSync('go', ['build', '-o', program, GO_SOURCE], { env: { ...process.env, ...cache } });
      return withServer([program], use);
    }),
};

/** @param command gets the `BareOrder` as an additional JSON argument */
async function withServer<T>(command: readonly string[], use: (servers: Servers) => Promise<T>): Promise<T> {
  const port = await freePort();
  const order: BareOrder = { port, headers: await headersOfOurs(), body: Buffer.from(VALUE).toString() };
  return withProcesses(
    [[...command, JSON.stringify(order)]],
    () => isAnswering(port),
    (processes) => use({ processes, port, ports: [port] }),
  );
}

/** Headers that the servers add themselves. */
const OWN_HEADERS: readonly string[] = ['connection', 'date', 'keep-alive'];

export function headersOfOurs(): Promise<readonly string[]> {
  return withNode(kindOf(OWN_WORD), async ({ base }) => {
    const url = new URL(pathOf('probe'), base);
    await put(undefined, url);
    const raw = await new Promise<readonly string[]>((resolve, reject) => {
      get(url, (answer) => resolve(answer.resume().rawHeaders)).on('error', reject);
    });
    return raw.filter((_, index) => !OWN_HEADERS.includes(raw[index - (index % 2)]?.toLowerCase() ?? ''));
  });
}

async function isAnswering(port: number): Promise<boolean> {
  const connection = new RawConnection(port, PROBE_TIMEOUT_MS);
  try {
    return await connection.ask(http.GET.request('probe', 0), http.GET.judge);
  } finally {
    connection.close();
  }
}
