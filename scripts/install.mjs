// Installs the packages of the given folders, unless they are up to date: node scripts/install.mjs FOLDER...
import { install } from './lib/prepare.mjs';

for (const folder of process.argv.slice(2)) install(folder);
