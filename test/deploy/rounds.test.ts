import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { CLI, eventually, freePorts, NodeProcess, untilComplete } from '../../scripts/lib/node-process.js';
import { tlsFetch } from '../../scripts/lib/tls-fetch.js';

const HOST = '127.0.0.1';

const WRITE_PAUSE_MS = 50;
/** Asking more often would take the CPU from the node that is catching up. */
const ASK_EVERY_MS = 250;

test('a cluster enables TLS and its first secret in the same rolling restarts, without losing a value', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'rounds-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = (name: string): string => join(folder, name);
  execFileSync(process.execPath, [CLI, 'tls', 'init', '--nodes', HOST, '--out', file('tls')]);
  writeFileSync(file('secret'), 'the first of this cluster\n');

  const first = {
    REPRAM_TLS_CERT_FILE: file(`tls/${HOST}.crt`),
    REPRAM_TLS_KEY_FILE: file(`tls/${HOST}.key`),
    REPRAM_TLS_CA_FILE: file('tls/ca.crt'),
    REPRAM_TLS_MODE: 'allow',
    REPRAM_CLUSTER_SECRET_FILE: file('secret'),
    REPRAM_ALSO_ACCEPT_UNSIGNED: 'true',
  };
  const second = { REPRAM_TLS_MODE: 'prefer', REPRAM_ALSO_ACCEPT_UNSIGNED: 'false' };
  const third = { REPRAM_TLS_MODE: 'require' };

  const fetch = tlsFetch({ ca: readFileSync(file('tls/ca.crt'), 'utf8') });
  const ports = await freePorts(3);
  const env = {
    REPRAM_PEERS: ports.map((port) => `${HOST}:${port}`).join(','),
    REPRAM_WRITE_TIMEOUT: '30s',
    REPRAM_PROFILE: 'local',
  };
  const nodes = ports.map((port, i) => new NodeProcess(`node-${i + 1}`, port, env, { fetch }));
  onTestFinished(async () => void (await Promise.all(nodes.map((node) => node.kill()))));
  await Promise.all(nodes.map((node) => node.start()));
  const mayStop = async (node: NodeProcess): Promise<boolean> =>
    (await node.json<{ ok: boolean }>('/v1/cluster/next')).ok;
  /**
   * Waits until every node reports that it is safe to stop the next one, as the guide requires. Checking the member
   * lists isn't enough, because a node may list a peer that it hasn't reached yet.
   */
  const untilNextMayStop = async (): Promise<void> => {
    await untilComplete(nodes);
    const isSure = async (): Promise<boolean> => !(await Promise.all(nodes.map(mayStop))).includes(false);
    await eventually(isSure, 'the next node to be allowed to stop', 60_000, ASK_EVERY_MS);
  };
  await untilNextMayStop();

  const keys: string[] = [];
  /** Keeps writing to `others` until `work` finishes. */
  const writingDuring = async (work: Promise<unknown>, others: readonly NodeProcess[]): Promise<void> => {
    let isOver = false;
    const over = work.finally(() => {
      isOver = true;
    });
    while (!isOver) {
      for (const node of others) {
        const key = `k${keys.length}`;
        expect([node.id, await node.put(key, key)]).toEqual([node.id, 201]);
        keys.push(key);
        await delay(WRITE_PAUSE_MS);
      }
    }
    await over;
  };
  const restart = async (node: NodeProcess, round: Readonly<Record<string, string>>): Promise<void> => {
    await node.stop();
    await node.start({ env: round });
    await untilNextMayStop();
  };
  for (const round of [first, second, third]) {
    for (const node of nodes) {
      await writingDuring(
        restart(node, round),
        nodes.filter((other) => other !== node),
      );
    }
  }
  for (const node of nodes) {
    for (const key of keys) expect([node.id, (await node.get(key))?.toString()]).toEqual([node.id, key]);
  }
});
