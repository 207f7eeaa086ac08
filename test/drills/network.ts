import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:os';
import type { NodeLocation } from './nodes.js';

/** A private subnet, which nodes serve by default. This process uses the last host address. */
const SUBNET = '10.198.0';
const OWN = `${SUBNET}.254`;
const BRIDGE = 'drill-bridge';
const PORT = 8080;

/**
 * Puts each node in its own network namespace, connected by a bridge that this process is also on. Partitions and
 * packet loss drop packets silently, and never affect traffic between a node and this process.
 */
export class NamespaceNetwork {
  readonly #places: NodeLocation[] = [];

  /** Only use this under `runInside`, because the network is never torn down. */
  constructor(count: number) {
    run(['ip', 'link', 'add', BRIDGE, 'type', 'bridge']);
    run(['ip', 'address', 'add', `${OWN}/24`, 'dev', BRIDGE]);
    run(['ip', 'link', 'set', BRIDGE, 'up']);
    this.grow(count);
  }

  get places(): readonly NodeLocation[] {
    return this.#places;
  }

  /** Returns the first `count` addresses, creating namespaces as needed. */
  grow(count: number): readonly NodeLocation[] {
    while (this.#places.length < count) this.#places.push(addPlace(this.#places.length + 1));
    return this.#places.slice(0, count);
  }

  /** Drops all packets between the two sets of nodes, in both directions. */
  cut(these: readonly NodeLocation[], those: readonly NodeLocation[]): void {
    const away = those.map(({ host }) => host).join(', ');
    for (const place of these) filter(place, `add element inet drill away { ${away} }`);
  }

  heal(): void {
    for (const place of this.places) filter(place, 'flush set inet drill away');
  }

  /** Drops each packet between nodes with this probability. */
  lose(percent: number): void {
    const rule = `ip saddr != ${OWN} iifname eth0 numgen random mod 100 < ${percent} drop`;
    for (const place of this.places) {
      filter(place, percent === 0 ? 'flush chain inet drill lossy' : `add rule inet drill lossy ${rule}`);
    }
  }
}

const RULES = `
table inet drill {
  set away { type ipv4_addr; }
  chain lossy { }
  chain in { type filter hook input priority 0; ip saddr @away drop; jump lossy; }
  chain out { type filter hook output priority 0; ip daddr @away drop; }
}`;

function addPlace(number: number): NodeLocation {
  const name = `drill-${number}`;
  const enter = ['nsenter', `--net=/run/netns/${name}`];
  const host = `${SUBNET}.${number}`;
  run(['ip', 'netns', 'add', name]);
  run(['ip', 'link', 'add', name, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', name]);
  run(['ip', 'link', 'set', name, 'master', BRIDGE, 'up']);
  run([...enter, 'ip', 'address', 'add', `${host}/24`, 'dev', 'eth0']);
  run([...enter, 'ip', 'link', 'set', 'eth0', 'up']);
  run([...enter, 'ip', 'link', 'set', 'lo', 'up']);
  const place = { host, port: PORT, enter };
  filter(place, RULES);
  return place;
}

function filter(place: NodeLocation, rules: string): void {
  run([...place.enter, 'nft', '-f', '-'], rules);
}

export function run([command = '', ...args]: readonly string[], input = ''): void {
  const { status, stderr, error } = spawnSync(command, args, { input, encoding: 'utf8' });
  if (status !== 0) throw new Error(`${command} ${args.join(' ')}: ${error?.message ?? stderr.trim()}`);
}

const INSIDE = 'REPRAM_DRILL_INSIDE';
const TOOLS: Readonly<Record<string, string>> = {
  unshare: 'util-linux',
  nsenter: 'util-linux',
  ip: 'iproute2',
  nft: 'nftables',
};
const ENDING = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/** A shell script that mounts a private /run, where `ip netns` stores namespace names, and then runs its arguments. */
const PREPARE = 'mount -t tmpfs tmpfs /run && mkdir /run/netns && ip link set lo up && exec "$@"';

export function isInside(): boolean {
  return process.env[INSIDE] !== undefined;
}

/** Returns why network namespaces can't be used on this machine, or `undefined` if they can. */
export function whyNoNamespaces(): string | undefined {
  const env = withSbin();
  const missing = Object.keys(TOOLS).filter((tool) => spawnSync(tool, ['--version'], { env }).error);
  if (missing.length > 0)
    return `not installed: ${missing.map((tool) => `${tool} (package ${TOOLS[tool]})`).join(', ')}`;
  const { status, stderr } = spawnSync('unshare', [...inside(), 'nft', 'list', 'ruleset'], { env, encoding: 'utf8' });
  return status === 0 ? undefined : `cannot create network namespaces: ${stderr.trim()}`;
}

/** Returns the `unshare` arguments that run a command in new namespaces. */
function inside(): readonly string[] {
  const user = process.getuid?.() === 0 ? [] : ['--user', '--map-root-user'];
  const namespaces = ['--net', '--mount', '--propagation', 'private', '--pid', '--fork', '--kill-child'];
  return [...user, ...namespaces, 'sh', '-c', PREPARE, 'sh'];
}

/**
 * Reruns this tool in new network, mount and PID namespaces, and resolves with its exit code. Everything created inside
 * (bridges, interfaces, namespaces and nodes) disappears when either process exits, for any reason.
 */
export async function runInside(args: readonly string[]): Promise<number> {
  const again = [process.execPath, ...process.execArgv, process.argv[1] ?? '', ...args];
  const child = spawn('unshare', [...inside(), ...again], {
    stdio: ['ignore', 'inherit', 'inherit'],
    env: { ...withSbin(), [INSIDE]: '1' },
  });
  // unshare doesn't forward signals. SIGKILL is safe, because drill nodes have no data worth keeping.
  const end = () => child.kill('SIGKILL');
  process.on('exit', end);
  for (const signal of ENDING) process.on(signal, end);
  const [code, signal] = (await once(child, 'exit')) as [number | null, NodeJS.Signals | null];
  return code ?? 128 + constants.signals[signal ?? 'SIGKILL'];
}

function withSbin(): NodeJS.ProcessEnv {
  return { ...process.env, PATH: `${process.env['PATH'] ?? ''}:/usr/sbin:/sbin` };
}
