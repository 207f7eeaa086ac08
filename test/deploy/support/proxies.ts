import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { findServer } from './programs.js';

/** What an operator fills in. `folder` contains `proxy.crt`, and its key as both `proxy.key` and `proxy.crt.key`. */
export interface ProxySite {
  readonly folder: string;
  readonly port: number;
  /** Three nodes, as `host:port`. */
  readonly nodes: readonly string[];
  readonly letsNodesAttach: boolean;
}

export interface ReverseProxy {
  readonly name: string;
  /** The environment that finds the program. Undefined if it is unavailable. */
  readonly env: NodeJS.ProcessEnv | undefined;
  readonly checksReadiness: boolean;
  /** Whether it tries another node if it can't connect. */
  readonly retries: boolean;
  /** Writes the shipped configuration, adapted to listen on loopback and write only to the folder. Returns the command. */
  prepare(site: ProxySite): readonly string[];
}

/** Each replacement has to match, so that a changed file can't make a test listen on, or dial, a real address. */
function filledIn(file: string, site: ProxySite, more: readonly (readonly [string, string])[]): string {
  let text = readFileSync(join('deploy/proxies', file), 'utf8');
  const nodes = site.nodes.map((node, i) => [`10.0.0.${i + 1}:8080`, node] as const);
  for (const [shipped, own] of [...nodes, ...more]) {
    if (!text.includes(shipped)) throw new Error(`${file} does not contain ${shipped}`);
    text = text.replaceAll(shipped, own);
  }
  if (text.includes('10.0.0.')) throw new Error(`${file} names more than three nodes`);
  return site.letsNodesAttach ? text.replace(/# (.*\/v1\/ws)/, '$1') : text;
}

function written({ folder, port }: ProxySite, text: string): string {
  const path = join(folder, `${port}.conf`);
  writeFileSync(path, text);
  return path;
}

export const PROXIES: readonly ReverseProxy[] = [
  {
    name: 'nginx',
    env: findServer('nginx'),
    checksReadiness: false,
    retries: true,
    prepare(site) {
      const { folder, port } = site;
      const shipped = filledIn('nginx.conf', site, [
        ['listen 443', `listen 127.0.0.1:${port} reuseport`],
        ['/etc/repram', folder],
      ]);
      const temp = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((kind) => `${kind}_temp_path ${kind};`);
      // `reuseport` spreads connections over the workers. Without `user`, nginx fails if its default group is missing.
      const main = `daemon off; worker_processes 4; user root; pid ${port}.pid; error_log stderr; events {}`;
      const file = written(site, `${main}\nhttp { access_log off; ${temp.join(' ')}\n${shipped} }`);
      return ['nginx', '-e', 'stderr', '-p', folder, '-c', file];
    },
  },
  {
    name: 'Caddy',
    env: findServer('caddy'),
    checksReadiness: true,
    retries: false,
    prepare(site) {
      const { folder, port } = site;
      const own = `https://:${port} {\nbind 127.0.0.1\ntls ${folder}/proxy.crt ${folder}/proxy.key`;
      const shipped = filledIn('Caddyfile', site, [['notes.example.com {', own]]);
      const file = written(site, `{\nadmin off\nauto_https off\n}\n${shipped}`);
      return ['caddy', 'run', '--adapter', 'caddyfile', '--config', file];
    },
  },
  {
    name: 'HAProxy',
    env: findServer('haproxy', ['liblua5.3-0', 'libopentracing-c-wrapper0', 'libopentracing1']),
    checksReadiness: true,
    retries: true,
    prepare(site) {
      const shipped = filledIn('haproxy.cfg', site, [
        ['bind :443', `bind 127.0.0.1:${site.port}`],
        ['/etc/repram', site.folder],
        ['user haproxy', ''],
      ]);
      return ['haproxy', '-db', '-f', written(site, shipped)];
    },
  },
];
