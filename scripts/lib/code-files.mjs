import { readdirSync } from 'node:fs';

/**
 * Lists the JavaScript and TypeScript files under a folder, without those of installed packages.
 *
 * @param {string} folder
 * @returns {string[]}
 */
export function codeFilesIn(folder) {
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const path = `${folder}/${entry.name}`;
    if (entry.isDirectory()) return entry.name === 'node_modules' ? [] : codeFilesIn(path);
    return /\.[cm]?[jt]s$/.test(path) ? [path] : [];
  });
}
