import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { PAGES } from '../support/manual.js';
import { commandsIn } from './support/guide.js';
import { useShells } from './support/shells.js';

describe.each(useShells())('with $name', ({ path }) => {
  test('every sh block in the docs has valid syntax', () => {
    const isValid = (block: string) => spawnSync('sh', ['-n', '-c', block], { env: { PATH: path } }).status === 0;
    expect(PAGES.flatMap((page) => commandsIn(page)).filter((block) => !isValid(block))).toEqual([]);
  });

  test('rollout.sh waits before each node, and stops with the exit code of a restart that fails', () => {
    const folder = mkdtempSync(join(tmpdir(), 'repram-shells-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    writeFileSync(join(folder, 'repram-node'), '#!/bin/sh\necho "$@"\n', { mode: 0o755 });
    const nodes = ['a:8080', 'https://b:8443', 'c:8080'];
    const args = [join('deploy', 'rollout.sh'), 'echo "$host $node"; [ $host = a ] || exit 7', ...nodes];
    const { status, stdout } = spawnSync('sh', args, { env: { PATH: `${folder}:${path}` }, encoding: 'utf8' });
    const next = `next --url ${nodes.join(',')} --wait 5m`;
    expect([status, stdout.trim().split('\n')]).toEqual([7, [next, 'a a:8080', next, 'b https://b:8443']]);
  });
});
