// check-pack.mjs runs this in a folder that has the package installed. The argument is a node's URL.
import { equal } from 'node:assert/strict';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import Keyv from 'keyv';

for (const [way, load] of Object.entries({ import: (name) => import(name), require: createRequire(import.meta.url) })) {
  const client = (await load('repram-node/client')).connect(process.argv[2]);
  const storeFor = async (name) => {
    const exported = await load(`repram-node/${name}`);
    equal(exported.default, exported.RepramStore);
    return new exported.RepramStore(client, { prefix: `${way}/${name}/` });
  };
  const keyv = new Keyv(await storeFor('keyv'));
  await keyv.set('a', 1);
  equal(await keyv.get('a'), 1);

  const app = express();
  app.use(rateLimit({ store: await storeFor('express-rate-limit'), limit: 2 }));
  app.use(session({ store: await storeFor('express-session'), secret: 's', resave: false, saveUninitialized: false }));
  app.use((request, response) => {
    request.session.visits = (request.session.visits ?? 0) + 1;
    response.json(request.session.visits);
  });
  const server = app.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const url = `http://127.0.0.1:${server.address().port}`;
  const first = await fetch(url);
  equal(await first.json(), 1);
  equal(await (await fetch(url, { headers: { cookie: first.headers.get('set-cookie') } })).json(), 2);
  equal((await fetch(url)).status, 429);
  server.close().closeAllConnections();
  await client.close();
}
