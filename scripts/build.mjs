// Compiles src into dist, bundles the CLI and generates its man page. Deletes dist first so that no stale files remain.
import { execFileSync } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { bundleAdapters, bundleCli, bundleClient, completeCommonJs } from './lib/bundle.mjs';
import { compile } from './lib/compile.mjs';
import { BUILD_STAMP, CLI, ROOT, stamp } from './lib/prepare.mjs';
import { buildPage } from './lib/web-page.mjs';

const startedAt = new Date();
rmSync(BUILD_STAMP, { force: true });

rmSync(join(ROOT, 'dist'), { recursive: true, force: true });
await buildPage();
copyModules(compile('src', { force: true }));
await bundleCli();
await bundleClient();
await bundleAdapters();
completeCommonJs();
chmodSync(CLI, 0o755);
writeFileSync(join(ROOT, 'dist', 'repram-node.1'), execFileSync(process.execPath, [CLI, 'man']));
stamp(BUILD_STAMP, startedAt);

/** Copies the compiled modules and their types into dist, without source maps. */
function copyModules(folder) {
  for (const name of readdirSync(folder, { recursive: true })) {
    const source = name.replace(/\.(js|d\.ts)$/, '.ts');
    // The compiler leaves the output of a deleted source behind.
    if (source === name || !existsSync(join(ROOT, 'src', source))) continue;
    const target = join(ROOT, 'dist', name);
    mkdirSync(dirname(target), { recursive: true });
    writeFileSync(target, readFileSync(join(folder, name), 'utf8').replace(/\/\/# sourceMappingURL=\S+\s*$/, ''));
  }
}
