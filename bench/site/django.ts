// The time of a Django page and of its calls for many keys. One gunicorn worker uses either our nodes or one Redis.
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { json, text } from 'node:stream/consumers';
import { median } from '../../scripts/lib/figures.js';
import { withFolder } from '../../scripts/lib/folder.js';
import { freePort } from '../../scripts/lib/node-process.js';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import { isListening, withOurNodes } from '../clients/servers.js';
import { PYTHON, skipped } from '../clients/targets.js';
import type { Figure, Sample, Subject } from '../measurement.js';
import { redis, withRedis } from '../rivals/redis.js';
import { SERVERS, type System, withProcesses } from '../rivals/system.js';
import { type TargetMeasurement, warmUp } from '../rivals/targets.js';

/** Requests for each second of `--seconds` and `--warm-up`. */
const PAGES = 200;
const BATCHES = 10;

const FIGURES: readonly Figure[] = [
  { id: 'page', title: 'a page: median', unit: 'ms', better: 'lower', target: '≤ 2× Redis' },
  { id: 'setMany', title: 'set_many, 100 keys: median', unit: 'ms', better: 'lower', target: '≤ 10× Redis' },
  { id: 'deleteMany', title: 'delete_many, 100 keys: median', unit: 'ms', better: 'lower', target: '≤ 15× Redis' },
];

interface Site extends Subject {
  readonly port: number;
  readonly cookie: string;
}

interface BatchTimes {
  readonly setMany: number;
  readonly deleteMany: number;
}

async function visit(port: number, path: string, cookie = ''): Promise<IncomingMessage> {
  const request = get({ host: LOOPBACK, port, path, headers: { cookie } });
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  if (response.statusCode !== 200) throw new Error(`${path} returned ${response.statusCode}`);
  return response;
}

async function browse({ port, cookie }: Site, seconds: number): Promise<Sample> {
  const pagesMs: number[] = [];
  while (pagesMs.length < seconds * PAGES) {
    const startedMs = performance.now();
    await text(await visit(port, '/page', cookie));
    pagesMs.push(performance.now() - startedMs);
  }
  const batches: BatchTimes[] = [];
  while (batches.length < seconds * BATCHES) batches.push((await json(await visit(port, '/batch'))) as BatchTimes);
  return {
    page: median(pagesMs),
    setMany: median(batches.map(({ setMany }) => setMany)),
    deleteMany: median(batches.map(({ deleteMany }) => deleteMany)),
  };
}

function withStore<T>({ id }: System, use: (url: string) => Promise<T>): Promise<T> {
  if (id === redis.id) return withRedis(1, ({ port }) => use(`redis://${LOOPBACK}:${port}`));
  return withFolder((folder) =>
    withOurNodes(SERVERS, { folder }, (ports) => use(`repram://${ports.map((port) => `${LOOPBACK}:${port}`).join()}`)),
  );
}

function withSite<T>(system: System, use: (site: Site) => Promise<T>): Promise<T> {
  return withStore(system, async (url) => {
    const port = await freePort();
    const command = [
      ...[PYTHON, '-B', '-m', 'gunicorn', '--bind', `${LOOPBACK}:${port}`, '--env', `STORE_URL=${url}`],
      ...['--no-control-socket', '--pythonpath', 'clients/python,bench/site', 'django_app'],
    ];
    return withProcesses(
      [command],
      () => isListening(port),
      async () => {
        const { headers } = (await visit(port, '/login')).resume();
        const cookie = headers['set-cookie']?.[0]?.split(';')[0] ?? '';
        return use({ label: system.label, template: system.template, port, cookie });
      },
    );
  });
}

function withSites<T>([system, ...others]: readonly System[], use: (sites: readonly Site[]) => Promise<T>): Promise<T> {
  if (system === undefined) return use([]);
  return withSite(system, (first) => withSites(others, (rest) => use([first, ...rest])));
}

export const django: TargetMeasurement = {
  id: 'django',
  title: 'A Django site with a session, a rate limit and a cached value',
  rivals: [redis],
  async run(systems, { runs, loadSeconds, warmUpSeconds }, takeTurns) {
    if (spawnSync(PYTHON, ['-c', 'import django, gunicorn, limits, redis']).status !== 0)
      return skipped(django, `${PYTHON} lacks django, gunicorn, limits or redis-py`);
    const planOf = (seconds: number) => ({
      id: django.id,
      title: django.title,
      figures: FIGURES,
      run: (site: Site) => browse(site, seconds),
    });
    return withSites(systems, async (sites) => {
      await takeTurns(warmUp(planOf(warmUpSeconds)), sites, 1);
      return takeTurns(planOf(loadSeconds), sites, runs);
    });
  },
};
