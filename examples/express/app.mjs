// An Express app whose instances share logins and a rate limit. Each instance runs a node, so there is no other server.
import { once } from 'node:events';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { startNode } from 'repram-node';
import { RepramStore as RateLimitStore } from 'repram-node/express-rate-limit';
import { RepramStore as SessionStore } from 'repram-node/express-session';

const HOUR_MS = 3_600_000;
const { HOST = '127.0.0.1', PORT = '3000', NODE_PORT = '4000', PEERS, SESSION_SECRET } = process.env;
if (!SESSION_SECRET) throw new Error('set SESSION_SECRET, to the same value on every instance');

const node = await startNode(
  {
    network: 'private',
    host: HOST,
    address: HOST,
    httpPort: Number(NODE_PORT),
    peers: PEERS ? PEERS.split(',') : [],
    inbound: true,
    // Hidden, so that nodemon doesn't restart the app whenever the node writes a file.
    dataDir: `.repram-data/${NODE_PORT}`,
    // The default of one day would cut the logins short.
    maxTtl: '31d',
  },
  { env: process.env },
);

const app = express();
app.use(
  session({
    store: new SessionStore(node.client),
    secret: SESSION_SECRET,
    resave: false,
    saveUninitialized: false,
    cookie: { maxAge: 30 * 24 * HOUR_MS, sameSite: 'lax' },
  }),
);

// A real app checks a password here.
app.post('/login/:user', (request, response, next) => {
  request.session.regenerate((error) => {
    if (error) return next(error);
    request.session.user = request.params.user;
    // Save before answering, because the next request may reach another instance.
    request.session.save((failure) => (failure ? next(failure) : response.sendStatus(204)));
  });
});
app.post('/logout', (request, response, next) => {
  request.session.destroy((error) => (error ? next(error) : response.sendStatus(204)));
});

app.use((request, response, next) => (request.session.user ? next() : response.sendStatus(401)));
app.get('/me', (request, response) => response.json({ user: request.session.user }));

const fiveAnHour = rateLimit({
  store: new RateLimitStore(node.plainClient),
  windowMs: HOUR_MS,
  limit: 5,
  keyGenerator: (request) => request.session.user,
});
app.get('/report', fiveAnHour, (_request, response) => response.json({ report: 'all is well' }));

let server;

// Open requests still need the node, so it stops last.
async function shutDown() {
  if (server) {
    // Without this, a client that keeps its connection busy could delay the exit forever.
    server.prependListener('request', (_request, response) => response.setHeader('Connection', 'close'));
    await once(server.close(), 'close');
  }
  await node.stop();
  process.exit();
}

// The node may vote before it is ready, so handle signals from now on. Ctrl-C under npm or --watch sends two.
let stopping;
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => (stopping ??= shutDown()));

try {
  await node.ready;
  server = app.listen(Number(PORT), HOST);
  await once(server, 'listening');
  console.log(`serving http://${HOST}:${PORT}`);
} catch (error) {
  await node.stop();
  if (!stopping) throw error;
}
