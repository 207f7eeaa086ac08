import { resolve, sep } from 'node:path';
import type { TestProject } from 'vitest/node';
import { install } from '../../scripts/lib/prepare.mjs';

/** The test folders that have their own package.json. */
const FOLDERS = ['test/deploy', 'test/interop'];

/** Vitest's global setup. Installs a folder's packages if this run includes one of its tests. */
export function setup({ vitest }: TestProject): void {
  const files = vitest.state.getPaths().map((path) => resolve(path));
  for (const folder of FOLDERS) {
    if (files.some((file) => file.startsWith(resolve(vitest.config.root, folder) + sep))) install(folder);
  }
}
