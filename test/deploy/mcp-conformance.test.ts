import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { freePort, NodeProcess } from '../../scripts/lib/node-process.js';
import { INSTALL_MS, npmInstall } from './support/programs.js';

/** Scenarios that need features this server lacks, grouped by reason. All others must pass. */
const NOT_HERE = {
  'needs tools from the reference test server': [
    ...['simple-text', 'image', 'audio', 'embedded-resource', 'mixed-content', 'with-logging'].map(toolCall),
    ...['error', 'with-progress'].map(toolCall),
    ...['json-schema-2020-12', 'http-custom-header-server-validation'],
    // Passes 24 of its 28 checks.
    'server-stateless',
  ],
  'no tool requests input from the user or the model': [
    ...['sampling', 'elicitation'].map(toolCall),
    ...['elicitation-sep1034-defaults', 'elicitation-sep1330-enums'],
    ...['basic-elicitation', 'basic-sampling', 'basic-list-roots', 'request-state', 'multiple-input-requests'].map(
      asked,
    ),
    ...['multi-round', 'non-tool-request', 'result-type', 'tampered-state', 'capability-check'].map(asked),
  ],
  'the server only offers tools': [
    ...['logging-set-level', 'completion-complete', 'caching'],
    ...['list', 'read-text', 'read-binary', 'templates-read', 'subscribe', 'unsubscribe'].map(
      (name) => `resources-${name}`,
    ),
    ...['list', 'get-simple', 'get-with-args', 'get-embedded-resource', 'get-with-image'].map(
      (name) => `prompts-${name}`,
    ),
  ],
};

function toolCall(name) {
  return `tools-call-${name}`;
}

function asked(name) {
  return `input-required-result-${name}`;
}

/** The conformance suite needs a newer Node.js than the product does. */
const PACKAGES = ['@modelcontextprotocol/conformance@0.2.0-alpha.12', `node-${process.platform}-${process.arch}@22`];

const folder = mkdtempSync(join(tmpdir(), 'conformance-'));
let node: NodeProcess;

beforeAll(async () => {
  node = new NodeProcess('node-1', await freePort(), {});
  await node.start();
  npmInstall(folder, PACKAGES);
}, INSTALL_MS);
afterAll(async () => {
  await node.stop();
  rmSync(folder, { recursive: true });
});

/** Runs the suite and returns the result of each scenario. */
async function judged(revision) {
  const modules = join(folder, 'node_modules');
  const command = join(modules, PACKAGES[1].split('@')[0], 'bin', 'node');
  const program = join(modules, '@modelcontextprotocol', 'conformance', 'dist', 'index.js');
  const args = [program, 'server', '--url', `${node.url}/mcp`, '--suite', 'all', '--spec-version', revision];
  const { stdout } = await promisify(execFile)(command, args, { cwd: folder }).catch((error) => error);
  const summary = stdout.slice(stdout.indexOf('=== SUMMARY ==='));
  process.stdout.write(`MCP ${revision} ${summary}`);
  return [...summary.matchAll(/^([✓✗]) ([\w-]+): /gmu)].map(([, mark, name]) => ({ name, hasFailed: mark === '✗' }));
}

test('the MCP server passes all applicable scenarios, in protocol revisions with and without a handshake', async () => {
  const all = (await Promise.all(['2025-11-25', '2026-07-28'].map(judged))).flat();
  const failed = new Set(all.filter(({ hasFailed }) => hasFailed).map(({ name }) => name));
  expect(all.length).toBeGreaterThan(60);
  expect([...failed].sort()).toEqual(Object.values(NOT_HERE).flat().sort());
});
