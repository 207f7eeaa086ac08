// Finds the packages in a bundle, and writes their licences and the SBOM.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from './prepare.mjs';
import { replacementOf } from './unused-code.mjs';

/** Matches the folder of the package that a file belongs to. */
const PACKAGE_FOLDER = /^.*[\\/]node_modules[\\/](@[^\\/]+[\\/])?[^\\/]+/;
/** The comment above each file that a package has inlined from another package. The MCP SDK does that. */
const INLINED = /^\/\/#region \S*\/\.pnpm\/@?[^@/]+@(?<version>[^_/]+)[^/]*\/node_modules\/(?<name>(@[^/]+\/)?[^/]+)/gm;

/** Returns the packages that have code in these chunks, sorted by name. Each version is listed once. */
export function packagesIn(chunks) {
  const files = chunks
    .flatMap(({ modules = {} }) => Object.entries(modules))
    .filter(([file, { renderedLength }]) => renderedLength > 0 && isOfPackage(file))
    .map(([file]) => file);
  const folders = new Set(files.map((file) => PACKAGE_FOLDER.exec(file)[0]));
  const packages = [...[...folders].map(packageAt), ...files.flatMap(inlinedIn)];
  const byId = new Map(packages.map((found) => [`${found.name} ${found.version}`, found]));
  return [...byId.keys()].sort().map((id) => byId.get(id));
}

/** The repository itself is below a node_modules folder while npm installs it from git. */
function isOfPackage(file) {
  return PACKAGE_FOLDER.test(file) && !file.startsWith(join(ROOT, 'src')) && replacementOf(file) === undefined;
}

function packageAt(folder) {
  const { name, version, license } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
  return { folder, name, version, license };
}

/** An inlined package comes without its licence, so we take that from an installed copy of the same version. */
function inlinedIn(file) {
  return [...readFileSync(file, 'utf8').matchAll(INLINED)].map(({ groups: { name, version } }) => {
    const folder = join(ROOT, 'node_modules', name);
    if (existsSync(folder) && packageAt(folder).version === version) return packageAt(folder);
    throw new Error(`${file} inlines ${name}; to ship its licence, run npm install -DE ${name}@${version}`);
  });
}

export function licencesOf(packages) {
  return packages.map(licenceOf).join(`\n${'-'.repeat(80)}\n\n`);
}

function licenceOf({ folder, name, version, license }) {
  const file = readdirSync(folder).find((entry) => /^licen[cs]e/i.test(entry));
  const text = file === undefined ? `Licence: ${license}\n` : readFileSync(join(folder, file), 'utf8');
  return `${name} ${version}\n\n${text}`;
}

/**
 * Lists the bundled packages as a CycloneDX SBOM for vulnerability scanners. `npm audit` sees only installed packages,
 * which lack some of the bundled ones and may have other versions.
 */
export function sbomOf(packages, ownVersion) {
  const sbom = {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    version: 1,
    metadata: { component: { type: 'application', name: 'repram-node', version: ownVersion } },
    components: packages.map(({ name, version }) => {
      return { type: 'library', name, version, purl: `pkg:npm/${name.replace('@', '%40')}@${version}` };
    }),
  };
  return `${JSON.stringify(sbom, null, 2)}\n`;
}
