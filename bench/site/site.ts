// The CPU time of a page on three Express instances. They either embed our nodes or share one Redis.
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { withFolder } from '../../scripts/lib/folder.js';
import { freePorts } from '../../scripts/lib/node-process.js';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import type { Figure, Sample, Subject } from '../measurement.js';
import { cpuSecondsOf } from '../nodes.js';
import { redis, withRedis } from '../rivals/redis.js';
import { SERVERS, type Servers, type System, withProcesses } from '../rivals/system.js';
import { type TargetMeasurement, warmUp } from '../rivals/targets.js';
import type { AppSetup } from './app.js';

const APP = fileURLToPath(new URL('./app.js', import.meta.url));
const VISITORS = 100;
const CACHED_VALUES = 20;
const AT_ONCE = 12;
/** Pages for each second of `--seconds` and `--warm-up`. V8 compiles by the number of calls, not by time. */
const PAGES = { turn: 1000, warmUp: 4000 } as const;

const FIGURES: readonly Figure[] = [
  { id: 'pageCpu', title: 'CPU of a warm page, all processes', unit: 'ms', better: 'lower', target: '≤ 2.5× Redis' },
];

interface Site extends Subject, Pick<Servers, 'processes' | 'ports'> {
  /** One for each visitor. */
  readonly cookies: readonly string[];
}

/** Returns the cookie that the response sets. */
async function visit(port: number | undefined, path: string, visitor: number, cookie = ''): Promise<string> {
  const request = get({ host: LOOPBACK, port, path, headers: { 'x-visitor': visitor, cookie } });
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  await once(response.resume(), 'end');
  if (response.statusCode !== 200) throw new Error(`${path} returned ${response.statusCode}`);
  return response.headers['set-cookie']?.[0]?.split(';')[0] ?? '';
}

/** Each page of a visitor goes to the next instance, as behind a load balancer without sticky sessions. */
async function browse({ processes, ports, cookies }: Site, pages: number): Promise<Sample> {
  const before = cpuSecondsOf(processes);
  let sent = 0;
  const caller = async (): Promise<void> => {
    while (sent++ < pages)
      await visit(ports[sent % SERVERS], `/page/${sent % CACHED_VALUES}`, sent % VISITORS, cookies[sent % VISITORS]);
  };
  await Promise.all(Array.from({ length: AT_ONCE }, caller));
  return { pageCpu: (1000 * (cpuSecondsOf(processes) - before)) / pages };
}

function withApps<T>(
  { label, template }: Subject,
  setups: readonly AppSetup[],
  use: (site: Site) => Promise<T>,
): Promise<T> {
  const commands = setups.map((setup) => [process.execPath, APP, JSON.stringify(setup)]);
  const ports = setups.map(({ port }) => port);
  const isReady = async () => (await Promise.all(ports.map((port) => visit(port, '/login', 0)))).every(Boolean);
  return withProcesses(commands, isReady, async (processes) => {
    const cookies: string[] = [];
    for (let visitor = 0; visitor < VISITORS; visitor++)
      cookies.push(await visit(ports[visitor % SERVERS], '/login', visitor));
    return use({ label, template, processes, ports, cookies });
  });
}

function withOurSite<T>(system: System, use: (site: Site) => Promise<T>): Promise<T> {
  return withFolder(async (folder) => {
    const ports = await freePorts(2 * SERVERS);
    const nodePorts = ports.slice(SERVERS);
    const peers = nodePorts.map((port) => `${LOOPBACK}:${port}`);
    const setups = nodePorts.map((httpPort, at) => ({
      port: ports[at] as number,
      backend: { httpPort, peers, dataDir: join(folder, String(at)) },
    }));
    return withApps(system, setups, use);
  });
}

function withRedisSite<T>(system: System, use: (site: Site) => Promise<T>): Promise<T> {
  return withRedis(1, async (server) => {
    const backend = { redisUrl: `redis://${LOOPBACK}:${server.port}` };
    const setups = (await freePorts(SERVERS)).map((port) => ({ port, backend }));
    return withApps(system, setups, (apps) => use({ ...apps, processes: [...apps.processes, ...server.processes] }));
  });
}

function withSites<T>([system, ...others]: readonly System[], use: (sites: readonly Site[]) => Promise<T>): Promise<T> {
  if (system === undefined) return use([]);
  const withSite = system.id === redis.id ? withRedisSite : withOurSite;
  return withSite(system, (first) => withSites(others, (rest) => use([first, ...rest])));
}

export const site: TargetMeasurement = {
  id: 'site',
  title: 'An Express site with sessions, a rate limit and a cache',
  rivals: [redis],
  run: (systems, { runs, loadSeconds, warmUpSeconds }, takeTurns) =>
    withSites(systems, async (sites) => {
      const planOf = (pages: number) => ({
        id: site.id,
        title: site.title,
        figures: FIGURES,
        run: (each: Site) => browse(each, pages),
      });
      await takeTurns(warmUp(planOf(warmUpSeconds * PAGES.warmUp)), sites, 1);
      return takeTurns(planOf(loadSeconds * PAGES.turn), sites, runs);
    }),
};
