// npm runs this after `npm install` in a clone, before `npm pack`, and when the package is installed from a folder or
// from git. npm 12 skips it for a linked folder, unless the installing project lists that folder in `allowScripts`.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { build, COMPILER, install, isBuilt, ROOT } from './lib/prepare.mjs';

// When npm installs the package from this folder, node_modules may not exist yet. An existing node_modules is left
// alone.
if (!existsSync(join(ROOT, 'node_modules'))) install();
if (isBuilt() || existsSync(COMPILER)) build();
else process.stderr.write('skipping the build because dev dependencies are missing; run npm install --include=dev\n');
