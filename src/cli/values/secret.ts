import { createSecret } from '../../client/secrets.js';
import { SECRET_FILE_VARIABLE, SECRET_VARIABLE } from '../../contract/http-api.js';
import { unwritable } from '../../omega/ports.js';
import { writeNew } from '../../runtime/file-writes.js';
import { platformCode } from '../../runtime/platform-code.js';
import { quoted } from '../../runtime/text.js';
import { EXIT } from '../errors.js';
import { type CliIo, say } from '../io.js';

export interface SecretFlags {
  readonly out?: string;
}

/** `secret`: prints a new secret, or writes it to a file. Never overwrites a file. */
export async function runSecret(io: CliIo, { out }: SecretFlags): Promise<number> {
  const text = `${createSecret()}\n`;
  if (out === undefined || out === '-') {
    await io.stdout.write(text);
    if (io.stdout.isTty) await say(io, `set ${SECRET_VARIABLE} to this for readers and writers, but not for nodes`);
    return EXIT.ok;
  }
  if (!(await isWritten(io, out, 'secret', writeNew([{ path: out, text, mode: 0o600 }])))) return EXIT.failure;
  await say(io, `wrote ${quoted(out)}; set ${SECRET_FILE_VARIABLE} to it for readers and writers, but not for nodes`);
  return EXIT.ok;
}

/** Waits for the creation of the file in `--out`, and tells the user if it fails. */
export async function isWritten(
  io: CliIo,
  out: string,
  kind: 'secret' | 'key',
  writing: Promise<void>,
): Promise<boolean> {
  const code = await writing.then(() => undefined, platformCode);
  if (code === 'EEXIST')
    await say(
      io,
      `refusing to overwrite ${quoted(out)}, which may be the only copy of a ${kind}; choose another --out`,
    );
  else if (code !== undefined)
    await say(io, unwritable(`--out ${quoted(out)}`, code, 'expected the path of a new file'));
  return code === undefined;
}
