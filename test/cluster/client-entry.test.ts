// The built package, as a Node.js program loads it.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { RunningNode } from '../../src/node/node.js';
import { startTestNode } from '../contract/support/test-node.js';

const CALLS = 200;
const IMPORT = "const { connect } = await import('repram-node/client');";

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.stop());

async function sessionCalls(): Promise<number> {
  const metrics = await (await fetch(`${node.url}/v1/metrics`)).text();
  return Number(/^repram_session_calls_total\S* (\d+)/m.exec(metrics)?.[1]);
}

/** Runs a program that never calls `process.exit`, and returns whether any of its calls went over a session. */
async function usesSession(setUp: string, options = '{}'): Promise<boolean> {
  const before = await sessionCalls();
  const program = `(async () => {
    ${setUp}
    const repram = connect('${node.url}', ${options});
    for (let i = 0; i < ${CALLS}; i++) await repram.put('count', String(i));
    console.log(await repram.get('count'));
  })()`;
  const { stdout } = await promisify(execFile)(process.execPath, ['-e', program]);
  expect(stdout).toBe(`${CALLS - 1}\n`);
  return (await sessionCalls()) > before;
}

test.each([
  ['import', IMPORT],
  ['require', "const { connect } = require('repram-node/client');"],
])('a program that loads the client with %s gets a session without an option, and still exits', async (_, load) => {
  expect(await usesSession(`delete globalThis.WebSocket; ${load}`)).toBe(true);
});

test.each(['{ WebSocket: false }', '{ fetch }'])('%s keeps the client on HTTP', async (options) => {
  expect(await usesSession(IMPORT, options)).toBe(false);
});

test("`ws` doesn't bypass a dispatcher that the program has given to `fetch`", async () => {
  const dispatcher = "const u = require('undici'); u.setGlobalDispatcher(new u.Agent({ connect: { timeout: 9000 } }));";
  expect(await usesSession(`delete globalThis.WebSocket; ${dispatcher} ${IMPORT}`)).toBe(false);
});
