// etcd's servers, and clients for its services. The `etcd3` package lacks the lock service, and its own lock can't
// wait. So this calls the services through the gRPC library that `etcd3` uses.
import { join } from 'node:path';
import { withFolder } from '../../scripts/lib/folder.js';
import { freePorts } from '../../scripts/lib/node-process.js';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import { allPass, type OpenRelay, type UsePorts } from '../clients/servers.js';
import { SERVERS, withProcesses } from '../rivals/system.js';

export const ETCD = 'etcd';

function urlOf(port: number | undefined): string {
  return `http://${LOOPBACK}:${port}`;
}

export function withEtcd<T>(use: UsePorts<T>, count: number = SERVERS, relay?: OpenRelay): Promise<T> {
  return withFolder(async (folder) => {
    const all = await freePorts(2 * count);
    const ports = all.slice(0, count);
    const host = (await relay?.(all.slice(count))) ?? LOOPBACK;
    const peerUrl = (at: number): string => `http://${host}:${all[count + at]}`;
    const commands = ports.map((port, at) => [
      ...[ETCD, '--name', String(port), '--data-dir', join(folder, String(port))],
      ...['--listen-client-urls', urlOf(port), '--advertise-client-urls', urlOf(port)],
      ...['--listen-peer-urls', urlOf(all[count + at]), '--initial-advertise-peer-urls', peerUrl(at)],
      ...['--initial-cluster', ports.map((name, index) => `${name}=${peerUrl(index)}`).join()],
      ...['--logger', 'zap', '--log-level', 'error'],
    ]);
    const isHealthy = async (port: number): Promise<boolean> =>
      (await fetch(`${urlOf(port)}/health`, { signal: AbortSignal.timeout(2000) })).ok;
    return withProcesses(
      commands,
      () => allPass(ports, isHealthy),
      (processes) => use(ports, processes),
    );
  });
}

async function post<T>(port: number, path: string, body: object): Promise<T> {
  const response = await fetch(`${urlOf(port)}/v3/${path}`, { method: 'POST', body: JSON.stringify(body) });
  if (!response.ok) throw new Error(`etcd's ${path} returned ${response.status}`);
  return (await response.json()) as T;
}

export async function isEtcdLeader(port: number): Promise<boolean> {
  const status = await post<{ header: { member_id: string }; leader: string }>(port, 'maintenance/status', {});
  return status.header.member_id === status.leader;
}

type Call = (method: string, request: object) => Promise<object>;

async function connectService(port: number, file: string, name: string, timeoutMs: number): Promise<Call> {
  const { Client, credentials } = await import('@grpc/grpc-js');
  const { load } = await import('@grpc/proto-loader');
  type Method = import('@grpc/grpc-js').MethodDefinition<object, object>;
  const service = (await load(`bench/contention/${file}`))[name] as Record<string, Method>;
  const options = { 'grpc.use_local_subchannel_pool': 1, 'grpc.enable_http_proxy': 0 };
  const client = new Client(`ipv4:${LOOPBACK}:${port}`, credentials.createInsecure(), options);
  return (method, request) =>
    new Promise((resolve, reject) => {
      const { path, requestSerialize, responseDeserialize } = service[method] as Method;
      const limit = { deadline: Date.now() + timeoutMs };
      client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, limit, (error, answer) =>
        answer ? resolve(answer) : reject(error),
      );
    });
}

interface EtcdValues {
  write(key: string, value: string): Promise<unknown>;
  read(key: string): Promise<unknown>;
}

export async function etcdValues(port: number): Promise<EtcdValues> {
  const call = await connectService(port, 'etcd-kv.proto', 'etcdserverpb.KV', 30_000);
  return {
    write: (key, value) => call('Put', { key: Buffer.from(key), value: Buffer.from(value) }),
    async read(key) {
      const { kvs } = (await call('Range', { key: Buffer.from(key) })) as { kvs?: readonly { value: Buffer }[] };
      return kvs?.[0]?.value.toString();
    },
  };
}

/** All locks of a client share one lease, as in etcd's Go client. */
export async function etcdLocks(
  port: number,
  timeoutMs: number,
): Promise<(name: string) => Promise<() => Promise<unknown>>> {
  const call = await connectService(port, 'etcd-lock.proto', 'v3lockpb.Lock', timeoutMs);
  const { ID: lease } = await post<{ ID: string }>(port, 'lease/grant', { TTL: 86_400 });
  return async (name) => {
    const held = await call('Lock', { name: Buffer.from(name), lease });
    return () => call('Unlock', held);
  };
}
