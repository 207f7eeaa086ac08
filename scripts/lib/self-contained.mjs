// A rolldown plugin that lets other programs bundle our bundle again, as CommonJS or as an ES module. The result must
// run without the package's files and without node_modules. An ES module also has no `require`.
import { readFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { join } from 'node:path';
import { ROOT } from './prepare.mjs';

const SOURCE = join(ROOT, 'src');

export function selfContained(version) {
  const constant = (name, value) => `export const ${name} = ${JSON.stringify(value)};`;
  return {
    name: 'self-contained',
    // V8 checks this package's Unicode patterns as soon as it parses them, so they stay in a file of their own.
    resolveId(id, importer) {
      if (id === 'string-width' && importer?.startsWith(SOURCE)) return { id: './string-width.js', external: true };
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
