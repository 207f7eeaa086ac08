import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const COMPILER = 'node_modules/typescript/bin/tsc';
/** Inside test/deploy, so that the compiler finds that folder's packages. */
const OUTPUT = 'test/deploy/build';
const OPTIONS = '--ignoreConfig --noEmit --strict --skipLibCheck --target es2023 --module nodenext --types node';

/**
 * Type-checks a value against a package's type, such as `import('kubernetes-models/v1').IService`, and returns the
 * compiler's output. Unlike the validators in such packages, the compiler catches unknown fields.
 */
export function typeErrors(type: string, value: unknown): string {
  mkdirSync(OUTPUT, { recursive: true });
  const folder = mkdtempSync(join(OUTPUT, 'typed-'));
  try {
    const file = join(folder, 'value.ts');
    writeFileSync(file, `export const value: ${type} = ${JSON.stringify(value, undefined, 1)};\n`);
    return spawnSync(process.execPath, [COMPILER, ...OPTIONS.split(' '), file], { encoding: 'utf8' }).stdout;
  } finally {
    rmSync(folder, { recursive: true });
  }
}
