import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import type { BareOrder } from './bare-servers.js';

// Answers every request with the same headers and the same body:
//   node bare-http-server.js '{"port":9000,"headers":["Content-Length","1"],"body":"x"}'

/** Matches repram-node's timeout, because the value appears in the Keep-Alive header. */
const KEEP_ALIVE_MS = 75_000;

const { port, headers, body, tls } = JSON.parse(process.argv[2] ?? '') as BareOrder;
const head = [...headers];
const bytes = Buffer.from(body);
const options = { keepAliveTimeout: KEEP_ALIVE_MS };
const server =
  tls === undefined
    ? createServer(options)
    : createSecureServer({ ...options, cert: readFileSync(tls.cert), key: readFileSync(tls.key) });
server.on('request', (_request, response) => {
  response.writeHead(200, head);
  response.end(bytes);
});
server.listen(port, '127.0.0.1');
