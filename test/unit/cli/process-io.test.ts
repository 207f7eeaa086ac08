import { PassThrough, Writable } from 'node:stream';
import { describe, expect, test } from 'vitest';
import { outputOf } from '../../../src/cli/process-io.js';

describe('an output', () => {
  test.each(['EPIPE', 'EOF'])(
    'drops further writes without failing or hanging once its reader is gone (%s)',
    async (code) => {
      let attempts = 0;
      const stream = new Writable({
        write: (_chunk, _encoding, callback) => {
          attempts++;
          callback(Object.assign(new Error(`write ${code}`), { code }));
        },
      });
      const output = outputOf(stream);
      expect(output.isClosed).toBe(false);
      const gone = new Promise((resolve) => stream.once('close', resolve));
      await output.write('a');
      await gone;
      expect([output.isClosed, output.failure]).toEqual([true, undefined]);
      await output.write('b');
      expect(attempts).toBe(1);
    },
  );

  test('does not treat a closed terminal (EIO) as a failure', async () => {
    const gone = Object.assign(new Error('write EIO'), { code: 'EIO' });
    const stream = Object.assign(new Writable({ write: (_chunk, _encoding, callback) => callback(gone) }), {
      isTTY: true,
    });
    const output = outputOf(stream as never);
    const closed = new Promise((resolve) => stream.once('close', resolve));
    await output.write('a');
    await closed;
    expect([output.isClosed, output.failure]).toEqual([true, undefined]);
  });

  test('reports any other write error', async () => {
    const full = Object.assign(new Error('ENOSPC: no space left on device, write'), {
      code: 'ENOSPC',
      syscall: 'write',
    });
    const stream = new Writable({ write: (_chunk, _encoding, callback) => callback(full) });
    const output = outputOf(stream);
    const gone = new Promise((resolve) => stream.once('close', resolve));
    await output.write('a');
    await gone;
    expect([output.isClosed, output.failure]).toEqual([true, full]);
  });

  test('writes in order, and resolves once the stream has accepted the chunk', async () => {
    const stream = new PassThrough();
    const output = outputOf(stream);
    await Promise.all([output.write('a'), output.write(Uint8Array.from([98])), output.write('')]);
    expect(stream.read(2).toString()).toBe('ab');
    expect([output.isTty, output.columns, output.isClosed]).toEqual([false, undefined, false]);
  });
});
