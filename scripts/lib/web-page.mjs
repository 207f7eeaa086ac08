// Builds the node's web page as a single self-contained file.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { rolldown } from 'rolldown';
import { ROOT } from './prepare.mjs';

const SOURCE = join(ROOT, 'src', 'page');

export async function buildPage() {
  const bundle = await rolldown({
    input: join(SOURCE, 'main.ts'),
    platform: 'browser',
    tsconfig: false,
    resolve: { extensionAlias: { '.js': ['.ts'] } },
  });
  const { output } = await bundle.generate({ format: 'iife', minify: true });
  await bundle.close();
  const css = ['page.css', 'parts.css'].map((name) => readFileSync(join(SOURCE, name), 'utf8')).join('');
  const style = css.replace(/\/\*.*?\*\/|\s*\n\s*/g, '');
  // Use replacer functions, because `$` has a special meaning in replacement strings.
  const page = readFileSync(join(SOURCE, 'page.html'), 'utf8')
    .replace('<style></style>', () => `<style>${style}</style>`)
    .replace('<script></script>', () => `<script>${output[0].code.trim()}</script>`);
  const folder = join(ROOT, 'dist', 'page');
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, 'index.html'), page);
}
