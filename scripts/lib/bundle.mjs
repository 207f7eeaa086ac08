// Bundles the CLI and its imports into a few files, because loading hundreds of files makes startup four times slower.
// If Node.js imports the library, it gets one file per module, and the dependencies come from node_modules. `require`
// and other programs' bundlers get the library from this bundle.
import { mkdirSync, readdirSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative, sep } from 'node:path';
import { rolldown } from 'rolldown';
import { CLI, ROOT } from './prepare.mjs';
import { selfContained } from './self-contained.mjs';

const { version: VERSION } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
/**
 * The real path of node_modules, which may be a symlink. Used to find the bundled packages, whose licences must ship
 * with them.
 */
const PACKAGES = realpathSync(join(ROOT, 'node_modules')) + sep;

/**
 * Replaces the compiled CLI in dist/cli with a bundle in dist/node/cli, the path that installations rely on. Adds the
 * licences of the bundled packages.
 */
export async function bundleCli() {
  const folder = dirname(CLI);
  const source = (...names) => join(ROOT, 'src', ...names);
  const bundle = await rolldown({
    input: {
      main: source('cli', 'main.ts'),
      // These two entry points are imported by `failing-node.mjs`.
      program: source('cli', 'program.ts'),
      'process-io': source('cli', 'process-io.ts'),
      // For programs that bundle the library or load it with `require`.
      library: source('node', 'index.ts'),
      // The library loads its MCP server from this entry.
      mcp: source('mcp', 'http-handler.ts'),
      // Loaded on demand by `cli/text-width.ts`.
      'string-width': 'string-width',
    },
    platform: 'node',
    // Some modules are deliberately imported both statically and dynamically.
    checks: { ineffectiveDynamicImport: false },
    resolve: { extensionAlias: { '.js': ['.ts', '.js'] } },
    plugins: [selfContained(VERSION)],
  });
  rmSync(join(ROOT, 'dist', 'cli'), { recursive: true });
  const { output } = await bundle.write({
    dir: folder,
    // Node.js 20 loads CommonJS faster than ES modules.
    format: 'cjs',
    exports: 'named',
    chunkFileNames: '[name].js',
    comments: false,
    // Short local names make the start about 5 % quicker. Line breaks stay, because Node.js prints the whole source line
    // of an uncaught error.
    minify: { compress: false, mangle: { toplevel: false, keepNames: true }, codegen: { removeWhitespace: false } },
    // If the files' exports share short names, V8 looks them all up slowly, and a call costs up to 10 % more.
    minifyInternalExports: false,
    sourcemap: true,
    sourcemapExcludeSources: true,
    // Makes paths relative to the repository root, which is how `runtime/stack.ts` prints them.
    sourcemapPathTransform: (path, map) => relative(ROOT, join(dirname(map), path)),
  });
  await bundle.close();
  const packages = packagesOf(output.flatMap(({ moduleIds = [] }) => moduleIds));
  writeFileSync(join(folder, 'LICENSES.txt'), packages.map(licenceOf).join(`\n${'-'.repeat(80)}\n\n`));
  writeFileSync(join(ROOT, 'dist', 'bundled.cdx.json'), sbomOf(packages));
  writeFileSync(join(folder, 'package.json'), '{ "type": "commonjs" }\n');
  // The package exports this file unless the `node-addons` condition is set. Node.js sets it, and bundlers don't.
  const { exports } = output.find(({ fileName }) => fileName === 'library.js');
  writeFileSync(
    join(ROOT, 'dist', 'node', 'bundled.js'),
    `export { ${exports.join(', ')} } from './cli/library.js';\n`,
  );
  // The library uses the bundled MCP server, so the MCP packages needn't be installed.
  const mcp = join(ROOT, 'dist', 'mcp');
  for (const name of readdirSync(mcp)) if (!name.startsWith('contact.')) rmSync(join(mcp, name));
  writeFileSync(join(mcp, 'http-handler.js'), "export { createMcpHttp } from '../node/cli/mcp.js';\n");
}

/**
 * The files to keep in dist/client: the portable client module, its types, its entry point for Node.js, and the modules
 * it shares with the library.
 */
const CLIENT_FILES = [
  'index.js',
  'index.d.ts',
  'node.js',
  'types.d.ts',
  'claim-text.js',
  'fitted-name.js',
  'errors.js',
  'errors.d.ts',
  'secrets.js',
  'secrets.d.ts',
  'error-codes.js',
  'error-codes.d.ts',
  'http-api.js',
  'http-api.d.ts',
  'key-paths.js',
  'key-paths.d.ts',
  'masking.js',
  'masking.d.ts',
  'server-identity.js',
  'server-identity.d.ts',
  'session-format.js',
  'session-format.d.ts',
  'tab.js',
  'time.js',
  'time.d.ts',
];

/**
 * Replaces the compiled client in dist with one import-free file that browsers, Deno and Bun can load directly. The
 * file isn't minified, because Node.js prints the source line of an uncaught error.
 */
export async function bundleClient() {
  const folder = join(ROOT, 'dist', 'client');
  const file = join(folder, 'index.js');
  const bundle = await rolldown({ input: file, platform: 'neutral' });
  const { output } = await bundle.generate({ format: 'esm', comments: false });
  await bundle.write({ file: join(CJS, 'client', 'index.js'), format: 'cjs', comments: false });
  await bundle.close();
  const forNode = await rolldown({ input: join(folder, 'node.js'), platform: 'node', external: ['./index.js'] });
  await forNode.write({ file: join(CJS, 'client', 'node.js'), format: 'cjs', comments: false });
  await forNode.close();
  const [{ code, imports }] = output;
  if (output.length > 1 || imports.length > 0)
    throw new Error(`the client bundle must have no imports, but imports ${imports.join(', ')}`);
  for (const name of readdirSync(folder))
    if (!CLIENT_FILES.includes(name)) rmSync(join(folder, name), { recursive: true });
  writeFileSync(file, code);
}

/** The CommonJS build. Node.js 20 and Jest can't `require` ES modules. */
const CJS = join(ROOT, 'dist', 'cjs');

const ADAPTERS = ['keyv', 'express-rate-limit', 'express-session'];

/** Converts the compiled adapters to CommonJS. */
export async function bundleAdapters() {
  const bundle = await rolldown({
    input: ADAPTERS.map((name) => join(ROOT, 'dist', 'adapters', `${name}.js`)),
    platform: 'node',
    external: ['../client/index.js', 'express-session'],
    makeAbsoluteExternalsRelative: false,
  });
  const dir = join(CJS, 'adapters');
  await bundle.write({ dir, format: 'cjs', exports: 'named', chunkFileNames: '[name].js', comments: false });
  await bundle.close();
}

/**
 * Finishes the CommonJS build: re-exports the library from the CLI bundle and copies the types so that they resolve as
 * CommonJS.
 */
export function completeCommonJs() {
  mkdirSync(join(CJS, 'node'), { recursive: true });
  writeFileSync(join(CJS, 'package.json'), '{ "type": "commonjs" }\n');
  writeFileSync(join(CJS, 'node', 'index.js'), "module.exports = require('../../node/cli/library.js');\n");
  const copied = new Set();
  const copyTypes = (file) => {
    if (copied.has(file)) return;
    copied.add(file);
    const text = readFileSync(join(ROOT, 'dist', file), 'utf8');
    mkdirSync(join(CJS, dirname(file)), { recursive: true });
    writeFileSync(join(CJS, file), text);
    for (const [, path] of text.matchAll(/['"](\.{1,2}\/[^'"]*)\.js['"]/g))
      copyTypes(join(dirname(file), `${path}.d.ts`));
  };
  copyTypes(join('client', 'index.d.ts'));
  copyTypes(join('node', 'index.d.ts'));
  for (const name of ADAPTERS) copyTypes(join('adapters', `${name}.d.ts`));
}

function packagesOf(modules) {
  const names = modules.filter((id) => id.startsWith(PACKAGES)).map(packageOf);
  return [...new Set(names)].sort();
}

/** Returns the folder of a module's package, relative to node_modules. */
function packageOf(id) {
  const at = id.lastIndexOf(`${sep}node_modules${sep}`) + `${sep}node_modules${sep}`.length;
  const [scope, name] = id.slice(at).split(sep);
  return id.slice(PACKAGES.length, at) + (scope.startsWith('@') ? `${scope}/${name}` : scope);
}

function licenceOf(name) {
  const folder = join(PACKAGES, name);
  const { version, license } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
  const file = readdirSync(folder).find((entry) => /^licen[cs]e/i.test(entry));
  const text = file === undefined ? `Licence: ${license}\n` : readFileSync(join(folder, file), 'utf8');
  return `${name} ${version}\n\n${text}`;
}

/**
 * Lists the bundled packages as a CycloneDX SBOM for vulnerability scanners. `npm audit` sees only installed packages,
 * which lack some of the bundled ones and may have other versions.
 */
function sbomOf(packages) {
  const components = packages.map((folder) => {
    const { name, version } = JSON.parse(readFileSync(join(PACKAGES, folder, 'package.json'), 'utf8'));
    return { type: 'library', name, version, purl: `pkg:npm/${name.replace('@', '%40')}@${version}` };
  });
  const sbom = {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    version: 1,
    metadata: { component: { type: 'application', name: 'repram-node', version: VERSION } },
    // The same version of a package can be installed in several folders, but CycloneDX forbids duplicates.
    components: [...new Map(components.map((component) => [component.purl, component])).values()],
  };
  return `${JSON.stringify(sbom, null, 2)}\n`;
}
