import dns from 'node:dns/promises';
import { createServer, type RequestListener } from 'node:http';
import { syncBuiltinESMExports } from 'node:module';
import { connect, type Socket } from 'node:net';
import { onTestFinished, vi } from 'vitest';
import { DIRECT_FIRST_MS } from '../../../src/network/transport/forward-proxy.js';
import { listening } from '../../support/listening.js';

/**
 * Keeps DNS lookups inside the process, so that only the mock proxy knows any other name. Returns a function that undoes
 * that.
 */
export function mockDns(): () => void {
  const known: Record<string, string[]> = {
    'direct.test': ['127.0.0.1'],
    'slow.test': ['127.0.0.1'],
    'member.test': ['192.0.2.1'],
    'metadata.test': ['192.0.2.1', '169.254.169.254'],
  };
  const lookup = async (name: string) => {
    // Slower than the head start and the proxy's own lookup together.
    if (name === 'slow.test') await new Promise((resolve) => setTimeout(resolve, DIRECT_FIRST_MS + 800));
    if (known[name] === undefined) throw Object.assign(new Error(name), { code: 'ENOTFOUND' });
    return known[name].map((address) => ({ address, family: 4 }));
  };
  const spy = vi.spyOn(dns, 'lookup').mockImplementation(lookup as never);
  syncBuiltinESMExports();
  return () => {
    spy.mockRestore();
    syncBuiltinESMExports();
  };
}

const LOGIN = `Basic ${btoa('me:s3cret')}`;

export async function serve(listener?: RequestListener) {
  const server = createServer(listener);
  const sockets: Socket[] = [];
  server.on('connection', (socket) => sockets.push(socket.on('error', () => undefined)));
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return { server, port: await listening(server) };
}

/** Records requests and answers with `status`. With 200, it tunnels to the requested port on loopback. */
export async function mockProxy(status: number | 'silent' | 'hangs up') {
  const asked: string[] = [];
  const { server, port } = await serve((req, res) => {
    asked.push(`GET ${req.url} ${req.headers['cache-control']}`);
    if (status === 'hangs up') return void req.socket.end();
    res.writeHead(req.headers['proxy-authorization'] === LOGIN ? Number(status) : 407).end('list');
  });
  server.on('connect', ({ url = '', headers }, socket) => {
    asked.push(url);
    const answer = headers['proxy-authorization'] === LOGIN ? status : 407;
    if (answer === 'silent') return;
    if (answer === 'hangs up') return void socket.end();
    if (answer !== 200) return void socket.end(`HTTP/1.1 ${answer} No\r\nContent-Length: 2\r\n\r\nno`);
    socket.write('HTTP/1.1 200 OK\r\n\r\n');
    const target = connect(Number(url.split(':').at(-1)), '127.0.0.1').on('error', () => socket.destroy());
    socket.pipe(target).pipe(socket);
  });
  return { asked, env: { HTTPS_PROXY: `http://me:s3cret@127.0.0.1:${port}` } };
}
