// One instance of an Express site. A page counts toward a rate limit, loads a session and reads a cached value.
import { createRequire } from 'node:module';
import express from 'express';
import { type Store as LimitStore, rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { Keyv, type KeyvStoreAdapter } from 'keyv';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';

type Backend =
  | { readonly httpPort: number; readonly peers: readonly string[]; readonly dataDir: string }
  | { readonly redisUrl: string };

export interface AppSetup {
  readonly port: number;
  readonly backend: Backend;
}

type Stores = readonly [LimitStore, session.Store, KeyvStoreAdapter];

/** The built package, as a program would load it. */
const PACKAGE: string = 'repram-node';
const DAY_MS = 86_400_000;

async function embeddedStores(options: Backend): Promise<Stores> {
  const { startNode } = await import(PACKAGE);
  const node = await startNode({ network: 'private', host: LOOPBACK, address: LOOPBACK, inbound: true, ...options });
  await node.ready;
  const store = async (name: string) => new (await import(`${PACKAGE}/${name}`)).RepramStore(node.client);
  return Promise.all([store('express-rate-limit'), store('express-session'), store('keyv')]);
}

async function redisStores(url: string): Promise<Stores> {
  const require = createRequire(import.meta.url);
  const client = await require('redis').createClient({ url }).connect();
  return [
    new (require('rate-limit-redis').RedisStore)({ sendCommand: (...words: string[]) => client.sendCommand(words) }),
    new (require('connect-redis').RedisStore)({ client }),
    new (require('@keyv/redis').default)(url),
  ];
}

const { port, backend } = JSON.parse(process.argv[2] ?? '') as AppSetup;
const [limits, sessions, values] = await ('redisUrl' in backend
  ? redisStores(backend.redisUrl)
  : embeddedStores(backend));
const cache = new Keyv({ store: values });
const app = express();
app.use(rateLimit({ store: limits, limit: 1e6, keyGenerator: (request) => request.get('x-visitor') ?? '' }));
app.use(
  session({ store: sessions, secret: 'bench', resave: false, saveUninitialized: false, cookie: { maxAge: DAY_MS } }),
);
app.get('/login', (request, response) => {
  Object.assign(request.session, { user: request.get('x-visitor') });
  response.json('welcome');
});
app.get('/page/:id', async (request, response) => {
  const { id } = request.params;
  if ((await cache.get(id)) === undefined) await cache.set(id, 'x'.repeat(4000), 60_000);
  response.status('user' in request.session ? 200 : 401).json(id);
});
app.listen(port, LOOPBACK);
