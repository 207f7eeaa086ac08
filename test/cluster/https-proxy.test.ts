// Node.js reads NODE_EXTRA_CA_CERTS only at startup, so these tests run the built command.
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import { connect } from 'node:net';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { CLI } from '../../scripts/lib/node-process.js';
import type { RunningNode } from '../../src/node/node.js';
import { startTestNode } from '../contract/support/test-node.js';
import { Certificates, type TlsFiles } from '../support/certificates.js';
import { listening } from '../support/listening.js';

const certificates = await Certificates.create('ca');
const forProxy = await certificates.issue('ca', 'proxy');
const forNode = await certificates.issue('ca', 'node', { names: ['hidden.test'] });
const TRUSTING = { NODE_EXTRA_CA_CERTS: forProxy.tlsCaFile };

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode(forNode);
  await node.client.put('k', 'v');
});
afterAll(async () => {
  await node.stop();
  certificates.remove();
});

/** Runs `get` through a proxy at `https://127.0.0.1`, which leads every tunnel to the node. */
async function getThrough({ tlsCertFile, tlsKeyFile }: TlsFiles, variables: NodeJS.ProcessEnv) {
  const proxy = createServer({ cert: readFileSync(tlsCertFile), key: readFileSync(tlsKeyFile) });
  let connections = 0;
  proxy.on('connection', () => connections++);
  proxy.on('connect', (_, socket) => {
    const inner = connect(node.port, '127.0.0.1');
    for (const end of [socket, inner]) end.on('error', () => undefined);
    socket.write('HTTP/1.1 200 OK\r\n\r\n');
    socket.pipe(inner).pipe(socket);
  });
  onTestFinished(() => void proxy.close());
  const HTTPS_PROXY = `https://me:s3cret@127.0.0.1:${await listening(proxy)}`;
  const env = { NODE_USE_ENV_PROXY: '1', NODE_NO_WARNINGS: '1', HTTPS_PROXY, ...variables };
  const words = [CLI, 'get', 'k', '--url', 'https://hidden.test', '--timeout', '60s'];
  const ran = await promisify(execFile)(process.execPath, words, { env }).catch((error: object) => error);
  return { ...ran, connections };
}

test('a command reaches a node with TLS through a proxy with TLS', async () => {
  expect(await getThrough(forProxy, TRUSTING)).toMatchObject({ stdout: 'v', stderr: '' });
});

test.for([
  ['has an untrusted certificate; set NODE_EXTRA_CA_CERTS to the file of its CA', forProxy, {}],
  ['has a certificate for another name', forNode, TRUSTING],
] as const)('a command says after one attempt that the proxy %s', async ([fault, files, variables]) => {
  expect(await getThrough(files, variables)).toMatchObject({
    code: 5,
    stderr: `repram-node: cannot reach https://hidden.test: the proxy in HTTPS_PROXY ${fault}\n`,
    connections: 1,
  });
});
