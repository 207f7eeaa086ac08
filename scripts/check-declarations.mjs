// Forbids `const [a, b] = [x, y]`, where the reader must count to see which name gets which value. Biome has no such
// rule, and a plugin for it would double the time of the whole check.
import { readFileSync } from 'node:fs';
import { parseSync, Visitor } from 'rolldown/utils';
import { codeFilesIn } from './lib/code-files.mjs';

const FOLDERS = ['src', 'test', 'scripts', 'bench', 'examples'];

/** Only files that match this need to be parsed. */
const DESTRUCTURES_A_LIST = /\][^\n]* =\s*\[/;

/**
 * @param {{ type: string, expression?: object, elements?: ({ type: string } | null)[] } | null} value
 * @returns {boolean} whether the value is a list whose items are all written out
 */
function isWrittenOut(value) {
  if (value?.type === 'TSAsExpression') return isWrittenOut(value.expression);
  return value?.type === 'ArrayExpression' && value.elements.every((item) => item?.type !== 'SpreadElement');
}

/**
 * @param {string} file
 * @returns {string[]}
 */
function violationsIn(file) {
  const text = readFileSync(file, 'utf8');
  if (!DESTRUCTURES_A_LIST.test(text)) return [];
  const violations = [];
  new Visitor({
    VariableDeclarator: ({ id, init, start }) => {
      if (id.type !== 'ArrayPattern' || !isWrittenOut(init)) return;
      const line = text.slice(0, start).split('\n').length;
      violations.push(`${file}:${line}: declare one variable on each line`);
    },
  }).visit(parseSync(file, text).program);
  return violations;
}

const violations = FOLDERS.flatMap(codeFilesIn).flatMap(violationsIn);
if (violations.length > 0) {
  process.stderr.write(`${violations.join('\n')}\n`);
  process.exitCode = 1;
}
