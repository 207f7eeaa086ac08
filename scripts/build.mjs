// Compiles src into dist, bundles the CLI and generates its man page. Deletes dist first so that no stale files remain.
import { execFileSync } from 'node:child_process';
import { chmodSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { bundleAdapters, bundleCli, bundleClient, completeCommonJs } from './lib/bundle.mjs';
import { BUILD_STAMP, CLI, COMPILER, ROOT, run, stamp } from './lib/prepare.mjs';
import { buildPage } from './lib/web-page.mjs';

const startedAt = new Date();
rmSync(BUILD_STAMP, { force: true });

rmSync(join(ROOT, 'dist'), { recursive: true, force: true });
rmSync(join(ROOT, 'build', 'src.tsbuildinfo'), { force: true });
await buildPage();
run(process.execPath, [COMPILER, '-p', join(ROOT, 'tsconfig.json')]);
await bundleCli();
await bundleClient();
await bundleAdapters();
completeCommonJs();
chmodSync(CLI, 0o755);
writeFileSync(join(ROOT, 'dist', 'repram-node.1'), execFileSync(process.execPath, [CLI, 'man']));
stamp(BUILD_STAMP, startedAt);
