import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';

const start = (arg: string) =>
  spawnSync(process.execPath, ['scripts/start.mjs', arg], { encoding: 'utf8', timeout: 60_000 });

test.each(['--help', '-h'])('npm start prints its usage for %s', (arg) => {
  expect(start(arg)).toMatchObject({ status: 0, stdout: expect.stringMatching(/^Usage: npm start/) });
});

test('npm start rejects an unknown argument', () => {
  expect(start('--port=1')).toMatchObject({ status: 2, stderr: expect.stringMatching(/^unknown argument "--port"/) });
});
