import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import * as client from '../../../src/client/index.js';

const PAGE = readFileSync('docs/reference/client.md', 'utf8');

const TYPES = readFileSync('src/client/types.ts', 'utf8');

const COMPILER = 'node_modules/typescript/bin/tsc';
const CONFIG = {
  extends: '../../tsconfig.base.json',
  compilerOptions: { noEmit: true, noUnusedLocals: false },
};

/** The type behind each prefix of a heading, such as `queue.add`. Exported functions have no prefix. */
const OWNERS = {
  '': 'typeof client',
  'repram.': 'Repram',
  'mirror.': 'Omit<Mirror, Exclude<keyof Repram, "close" | "watch">>',
  'claim.': 'Claim',
  'queue.': 'Queue',
  'task.': 'Omit<Task, keyof TaskContent>',
};

const CALLS = [...PAGE.matchAll(/^### `(\w+\.)?(\w+)`\n(.*?)(?=^##)/gms)].map(([, prefix = '', name, text = '']) => ({
  prefix,
  name,
  text,
}));

function findAll(text: string, pattern: RegExp): string[] {
  return [...text.matchAll(pattern)].map(([, found = '']) => found);
}

function blockIn(text: string, language: string): string {
  return text.split(`\`\`\`${language}\n`)[1]?.split('```')[0] ?? '';
}

/** Returns a statement that compiles only if the types are identical. The compiler's error quotes the label. */
function same(label: string, documented: string, exported: string): string {
  return `true satisfies Same<${documented}, ${exported}, '${label}'>;`;
}

function unionOf(names: readonly unknown[]): string {
  return names.map((name) => `'${name}'`).join(' | ');
}

function signatureChecks(): string[] {
  return Object.entries(OWNERS).flatMap(([prefix, owner]) => {
    const calls = CALLS.filter((call) => call.prefix === prefix);
    return [
      same(`the calls of ${owner}`, unionOf(calls.map(({ name }) => name)), `Methods<${owner}>`),
      ...calls.map(({ name, text }) =>
        same(prefix + name, `{ ${blockIn(text, 'ts').replaceAll(prefix, '')} }['${name}']`, `(${owner})['${name}']`),
      ),
    ];
  });
}

/** Checks comments like `// ReadOptions: quorum, signal`. */
function fieldChecks(): string[] {
  return [...PAGE.replaceAll(',\n//', ',').matchAll(/^\/\/ (\S+): (.*)/gm)].map(([, type, fields = '']) =>
    same(`the fields of ${type}`, unionOf(findAll(fields, /(\w+)/g)), `Extract<keyof ${type}, string>`),
  );
}

test('each call has a signature, a promise, its errors and one example', () => {
  const layout = /^\n```ts\n[^`]+```\n\n\w.+\n\n\*\*Errors:\*\* .+\n\n```js\n[^\n]+/s;
  for (const { prefix, name, text } of CALLS) {
    expect(text).toMatch(layout);
    expect(blockIn(text, 'js')).toContain(`${prefix}${name}(`);
  }
});

/** Returns the code of each `@example`, which is the last tag of its comment. */
function examplesIn(source: string): string[] {
  return findAll(source, /\* @example\n(.*?)\*\//gs).map((lines) => lines.replace(/^ *\* ?/gm, ''));
}

test.each(['Repram', 'Claim', 'Presence', 'Queue', 'Task', 'Mirror'])(
  'each method of %s shows its use in the editor',
  (name) => {
    const [body = ''] = findAll(TYPES, new RegExp(`^export interface ${name}\\b(.*?)^}`, 'gms'));
    const methods = [...body.matchAll(/(\/\*\*(?:(?!\*\/).)*\*\/\n)?^ {2}(\w+)[(<]/gms)];
    const lacking = methods.filter(([, comment = '', method]) => !examplesIn(comment).join().includes(`.${method}`));
    expect(methods.length).toBeGreaterThan(0);
    expect(lacking.map(([, , method]) => method)).toEqual([]);
  },
);

test('the errors and codes that the calls name exist', () => {
  const errors = findAll(PAGE, /^\*\*Errors:\*\*(.*?)\n\n/gms).join();
  expect(findAll(errors, /`([A-Z]\w+)`/g).filter((name) => !(name in client))).toEqual([]);
  expect(findAll(errors, /`(\w+_\w+)`/g).filter((code) => !(code in client.ERROR_CODES))).toEqual([]);
});

test('the calls, signatures, fields and examples match the exported types', () => {
  const types = findAll(TYPES, /^export (?:type|interface) (\w+)/gm);
  const program = `
    import * as client from '../../src/client/index.js';
    import type { ${types.join()} } from '../../src/client/index.js';
    type Same<A, B, Label> = (<X>() => X extends A ? 1 : 2) extends <X>() => X extends B ? 1 : 2 ? true : Label;
    type Methods<O> = { [K in keyof O]: O[K] extends (...all: never) => unknown ? K : never }[keyof O & string];
    type T = unknown;
    declare const repram: Repram, mirror: Mirror, claim: Claim, queue: Queue, task: Task;
    const { connect, createSecret } = client;
    ${[...signatureChecks(), ...fieldChecks()].join('\n')}
    ${CALLS.map(({ text }) => `{ ${blockIn(text, 'js')} }`).join('\n')}
    ${[TYPES, readFileSync('src/client/index.ts', 'utf8')]
      .flatMap(examplesIn)
      .map((code) => `{ ${code} }`)
      .join('\n')}`;

  mkdirSync('build', { recursive: true });
  const folder = mkdtempSync(join('build', 'reference-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'page.ts'), program);
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(CONFIG));
  const { stdout, status } = spawnSync(process.execPath, [COMPILER, '--project', folder], { encoding: 'utf8' });
  expect({ stdout, status }).toEqual({ stdout: '', status: 0 });
});
