// Bundles each entry point into a few files, because loading hundreds of files makes startup four times slower.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { rolldown } from 'rolldown';
import { licencesOf, packagesIn, sbomOf } from './bundled-packages.mjs';
import { CLI, ROOT } from './prepare.mjs';
import { ON_DEMAND, selfContained } from './self-contained.mjs';
import { withoutUnusedCode } from './unused-code.mjs';

const { version: VERSION } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));

const DIST = join(ROOT, 'dist');
/** The CommonJS build. Node.js 20 and Jest can't `require` ES modules. */
const CJS = join(DIST, 'cjs');
const FORMATS = [
  ['esm', DIST],
  ['cjs', CJS],
];

const ADAPTERS = ['keyv', 'express-rate-limit', 'express-session'];

/**
 * Bundles the CLI and the library into dist/node/cli, the path that installations rely on. Adds the licences of the
 * bundled packages.
 */
export async function bundleNode() {
  const folder = dirname(CLI);
  const source = (...names) => join(ROOT, 'src', ...names);
  const bundle = await rolldown({
    input: {
      main: source('cli', 'main.ts'),
      library: source('node', 'index.ts'),
      // These three entry points are imported by `failing-node.mjs`.
      program: source('cli', 'program.ts'),
      'process-io': source('cli', 'process-io.ts'),
      node: source('node', 'node.ts'),
      ...Object.fromEntries(ON_DEMAND.map((name) => [name, name])),
    },
    platform: 'node',
    // Some modules are deliberately imported both statically and dynamically.
    checks: { ineffectiveDynamicImport: false },
    resolve: { extensionAlias: { '.js': ['.ts', '.js'] } },
    plugins: [selfContained(VERSION), withoutUnusedCode()],
  });
  const { output } = await bundle.write({
    dir: folder,
    // Node.js 20 loads CommonJS faster than ES modules.
    format: 'cjs',
    exports: 'named',
    chunkFileNames: '[name].js',
    comments: false,
    minify: {
      compress: false,
      // Short local names make the start about 5 % quicker.
      mangle: { toplevel: false, keepNames: true },
      codegen: {
        // Node.js prints the whole source line of an uncaught error.
        removeWhitespace: false,
        // One character beyond Latin-1 makes V8 keep the whole file with two bytes per character.
        asciiOnly: true,
      },
    },
    // If the files' exports share short names, V8 looks them all up slowly, and a call costs up to 10 % more.
    minifyInternalExports: false,
    sourcemap: true,
    sourcemapExcludeSources: true,
    // Makes paths relative to the repository root, which is how `runtime/stack.ts` prints them.
    sourcemapPathTransform: (path, map) => relative(ROOT, join(dirname(map), path)),
  });
  await bundle.close();
  const packages = packagesIn(output);
  writeFileSync(join(folder, 'LICENSES.txt'), licencesOf(packages));
  writeFileSync(join(DIST, 'bundled.cdx.json'), sbomOf(packages, VERSION));
  for (const each of [folder, CJS]) write(join(each, 'package.json'), '{ "type": "commonjs" }\n');
  const { exports } = output.find(({ fileName }) => fileName === 'library.js');
  write(join(DIST, 'node', 'index.js'), `export { ${exports.join(', ')} } from './cli/library.js';\n`);
  write(join(CJS, 'node', 'index.js'), "module.exports = require('../../node/cli/library.js');\n");
}

/**
 * Bundles the client into one import-free file that browsers, Deno and Bun can load directly. The client's entry point
 * for Node.js and the adapters import that file. Nothing is minified, because Node.js prints the source line of an
 * uncaught error.
 *
 * @param {string} compiled the compiler's output folder
 */
export async function bundleClient(compiled) {
  const output = await bundleInto('client', { input: join(compiled, 'client', 'index.js'), platform: 'neutral' });
  const [{ imports }] = output;
  if (output.length > 1 || imports.length > 0)
    throw new Error(`the client bundle must have no imports, but imports ${imports.join(', ')}`);
  await bundleInto('client', { input: join(compiled, 'client', 'node.js'), external: ['./index.js'] });
  await bundleInto('adapters', {
    input: ADAPTERS.map((name) => join(compiled, 'adapters', `${name}.js`)),
    external: ['../client/index.js', 'express-session'],
  });
}

/** Writes a bundle in both formats, and returns its chunks. */
async function bundleInto(folder, options) {
  const bundle = await rolldown({ platform: 'node', makeAbsoluteExternalsRelative: false, ...options });
  const settings = { exports: 'named', chunkFileNames: '[name].js', comments: false };
  let output;
  for (const [format, root] of FORMATS)
    ({ output } = await bundle.write({ ...settings, format, dir: join(root, folder) }));
  await bundle.close();
  return output;
}

/** Copies the entry points' types, and all types that they import. Each format needs its own copy. */
export function copyTypes(compiled) {
  const modules = ['client/index', 'node/index', ...ADAPTERS.map((name) => `adapters/${name}`)];
  const files = new Set(modules.map((name) => join(`${name}.d.ts`)));
  for (const file of files) {
    const text = readFileSync(join(compiled, file), 'utf8').replace(/\/\/# sourceMappingURL=\S+\s*$/, '');
    for (const [, root] of FORMATS) write(join(root, file), text);
    for (const [, path] of text.matchAll(/['"](\.{1,2}\/[^'"]*)\.js['"]/g))
      files.add(join(dirname(file), `${path}.d.ts`));
  }
}

function write(file, text) {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
}
