import { createServer } from 'node:http';
import type { BareOrder } from './bare-servers.js';

// Answers every request with the same headers and the same body:
//   node bare-http-server.js '{"port":9000,"headers":["Content-Length","1"],"body":"x"}'

/** Matches repram-node's timeout, because the value appears in the Keep-Alive header. */
const KEEP_ALIVE_MS = 75_000;

const { port, headers, body } = JSON.parse(process.argv[2] ?? '') as BareOrder;
const head = [...headers];
const bytes = Buffer.from(body);
createServer({ keepAliveTimeout: KEEP_ALIVE_MS }, (_request, response) => {
  response.writeHead(200, head);
  response.end(bytes);
}).listen(port, '127.0.0.1');
