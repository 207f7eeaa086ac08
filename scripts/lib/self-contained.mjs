// A rolldown plugin that lets other programs bundle our bundle again, as CommonJS or as an ES module. The result must
// run without the package's files and without node_modules. An ES module also has no `require`.
import { readFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { join } from 'node:path';
import { ROOT } from './prepare.mjs';

const SOURCE = join(ROOT, 'src');

/**
 * Packages that the source loads with `createRequire` when it first needs them. Each gets a file of its own, so that
 * a start doesn't have to parse it.
 */
export const ON_DEMAND = ['string-width', 'pino-pretty'];

export function selfContained(version) {
  const constant = (name, value) => `export const ${name} = ${JSON.stringify(value)};`;
  return {
    name: 'self-contained',
    resolveId(id, importer) {
      if (ON_DEMAND.includes(id) && importer?.startsWith(SOURCE)) return { id: `./${id}.js`, external: true };
    },
    // Replaces the modules that need other files.
    load(id) {
      if (id === join(SOURCE, 'runtime', 'version.ts')) return constant('VERSION', version);
      if (id === join(SOURCE, 'api', 'monitoring', 'page-html.ts'))
        return constant('PAGE_HTML', readFileSync(join(ROOT, 'dist', 'page', 'index.html'), 'utf8'));
    },
    transform(code, id) {
      // Rolldown doesn't follow `createRequire`, so it would leave those packages out.
      if (id.startsWith(SOURCE)) return replaced(code, 'createRequire(import.meta.url)', 'require');
    },
    // Loads built-in modules without `require` if the runtime can. No line moves, so the source maps still apply.
    renderChunk(code) {
      const portable = (call, name) =>
        isBuiltin(name) ? `(globalThis.process.getBuiltinModule?.("${name}") ?? ${call})` : call;
      return { code: code.replace(/(?<![\w.$])require\("([\w:/]+)"\)/g, portable), map: null };
    },
  };
}

/** Pads the new text, so that the source map still applies. */
function replaced(code, before, after) {
  return code.includes(before) ? { code: code.replaceAll(before, after.padEnd(before.length)), map: null } : undefined;
}
