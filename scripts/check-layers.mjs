// Checks the code in the current folder against lib/layers.mjs. Biome checks import cycles and the core's globals.
import { readFileSync } from 'node:fs';
import { posix } from 'node:path';
import { parseSync, Visitor } from 'rolldown/utils';
import { codeFilesIn } from './lib/code-files.mjs';
import { FLOORS, LAYERS, STRICT_LAYER } from './lib/layers.mjs';

/** @type {(path: string, folder: string) => boolean} */
const isIn = (path, folder) => path === folder || path.startsWith(`${folder}/`);

/**
 * @param {string} path a file in src
 * @param {string} layer
 * @returns {number | undefined} -1 if its folder isn't a floor, and `undefined` if the file is beside the floors
 */
function floorOf(path, layer) {
  const floors = FLOORS[layer] ?? [];
  const [, , folder, ...below] = path.split('/');
  if (below.length === 0) return layer === STRICT_LAYER ? floors.length : undefined;
  return below.length === 1 ? floors.indexOf(folder) : -1;
}

/**
 * @param {string} file
 * @param {string} layer
 * @param {string} specifier
 * @param {boolean} isType
 * @returns {string | undefined} the rule that the import breaks
 */
function brokenRule(file, layer, specifier, isType) {
  const { imports, types = [], packages } = LAYERS[layer];
  if (!specifier.startsWith('.')) {
    if (packages === undefined || packages.includes(specifier)) return undefined;
    return `${layer} may import ${packages.length === 0 ? 'no packages' : `only the packages ${packages.join(', ')}`}`;
  }
  const target = posix.join(posix.dirname(file), specifier);
  const allowed = [layer, ...imports, ...(isType ? types : [])];
  if (!allowed.some((folder) => isIn(target, folder))) return `${layer} may import only from ${allowed.join(', ')}`;
  if (FLOORS[layer] === undefined || !isIn(target, layer)) return undefined;
  const own = floorOf(file, layer) ?? Number.POSITIVE_INFINITY;
  const theirs = floorOf(target, layer) ?? -1;
  return theirs <= own ? undefined : `this floor may import only from ${FLOORS[layer].slice(0, own + 1).join(', ')}`;
}

/**
 * @param {string} file
 * @returns {string[]}
 */
function violationsIn(file) {
  const layer = Object.keys(LAYERS).find((folder) => isIn(file, folder));
  if (layer === undefined) return [`${file}: its folder is missing from LAYERS`];
  if (isIn(file, 'src') && floorOf(file, layer) === -1) return [`${file}: its folder is missing from FLOORS`];
  const text = readFileSync(file, 'utf8');
  const { program, errors } = parseSync(file, text);
  const violations = errors.map(({ message }) => `${file}: ${message}`);
  const report = ({ start }, message) =>
    violations.push(`${file}:${text.slice(0, start).split('\n').length}: ${message}`);

  const checkImport = ({ source, type, importKind, exportKind }) => {
    if (typeof source?.value === 'string') {
      const isType = type === 'TSImportType' || (importKind ?? exportKind) === 'type';
      const rule = brokenRule(file, layer, source.value, isType);
      if (rule !== undefined) report(source, `cannot import "${source.value}": ${rule}`);
    } else if (source && LAYERS[layer].packages) report(source, `an import in ${layer} must be a string literal`);
  };
  const checkProperty = (object, property) => {
    if (LAYERS[layer].isCore && object?.name === 'Math' && (property?.name ?? property?.value) === 'random')
      report(property, 'use the Rng port instead of Math.random in core modules');
  };
  new Visitor({
    ImportDeclaration: checkImport,
    ImportExpression: checkImport,
    ExportAllDeclaration: checkImport,
    ExportNamedDeclaration: checkImport,
    TSImportType: checkImport,
    MemberExpression: ({ object, property }) => checkProperty(object, property),
    VariableDeclarator: ({ id, init }) => {
      for (const { key } of id.properties ?? []) checkProperty(init, key);
    },
  }).visit(program);
  return violations;
}

const roots = new Set(Object.keys(LAYERS).map((layer) => layer.split('/')[0]));
const violations = [...roots].flatMap(codeFilesIn).flatMap(violationsIn);
if (violations.length > 0) {
  process.stderr.write(`${violations.join('\n')}\nThe layers are defined in scripts/lib/layers.mjs.\n`);
  process.exitCode = 1;
}
