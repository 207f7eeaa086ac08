import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { describe, expect, it } from 'vitest';
import { withFolder } from '../../../scripts/lib/folder.js';

/** The child keeps standard error open, so a test ends only if the child is killed too. */
const HANG = `(trap '' TERM; echo started; exec sleep 600) & wait`;

function download(script: string, seconds: string, cwd?: string, options: readonly string[] = []) {
  const child = spawn(process.execPath, [resolve('scripts/download.mjs'), ...options, 'sh', '-c', script], {
    cwd,
    env: { ...process.env, DOWNLOAD_SECONDS: seconds },
  });
  const result = Promise.all([once(child, 'exit'), text(child.stderr)]).then(([[code], stderr]) => ({ code, stderr }));
  return { child, result };
}

describe.skipIf(process.platform === 'win32')('a download', () => {
  it('starts again without its partial files if it hangs', () =>
    withFolder(async (folder) => {
      const script = `if [ -e tried ]; then [ ! -e partial ]; else mkdir partial tried; ${HANG}; fi`;
      const { code, stderr } = await download(script, '1', folder, ['--clean', 'partial']).result;
      expect(stderr).toContain('timed out after 1 s (attempt 1 of 3); retrying');
      expect(code).toBe(0);
    }));

  it('gets more time for each attempt, and fails after the third', async () => {
    const { code, stderr } = await download(HANG, '0.05').result;
    expect(stderr).toMatch(/after 0.05 s.*\n.*after 0.1 s.*\n.*after 0.2 s.*raise DOWNLOAD_SECONDS\n$/);
    expect(code).toBe(1);
  });

  it('keeps its exit code and is not retried if it fails', async () => {
    expect(await download('echo failed >&2; exit 7', '').result).toEqual({ code: 7, stderr: 'failed\n' });
  });

  it('stops on Ctrl-C, even if it ignores signals', async () => {
    const { child, result } = download(`trap '' INT TERM; ${HANG}`, '');
    await once(child.stdout, 'data');
    child.kill('SIGINT');
    expect(await result).toEqual({ code: 130, stderr: '' });
  });

  it('rejects a bad time limit', async () => {
    expect(await download('true', '2m').result).toEqual({
      code: 2,
      stderr: expect.stringContaining('must be a number'),
    });
  });
});
