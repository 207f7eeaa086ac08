// Builds dist: the page, the bundles, their types and the man page. Deletes dist first so that no stale files remain.
import { execFileSync } from 'node:child_process';
import { chmodSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { bundleClient, bundleNode, copyTypes } from './lib/bundle.mjs';
import { compile } from './lib/compile.mjs';
import { BUILD_STAMP, CLI, ROOT, stamp } from './lib/prepare.mjs';
import { buildPage } from './lib/web-page.mjs';

const startedAt = new Date();
rmSync(BUILD_STAMP, { force: true });

rmSync(join(ROOT, 'dist'), { recursive: true, force: true });
await buildPage();
const compiled = compile('src', { force: true });
await bundleNode();
await bundleClient(compiled);
copyTypes(compiled);
chmodSync(CLI, 0o755);
writeFileSync(join(ROOT, 'dist', 'repram-node.1'), execFileSync(process.execPath, [CLI, 'man']));
stamp(BUILD_STAMP, startedAt);
