import { once } from 'node:events';
import { appendFileSync, symlinkSync } from 'node:fs';
import { resolve } from 'node:path';
import { commandsIn } from '../../deploy/support/guide.js';
import type { Progress } from '../options.js';
import type { Site } from './site.js';

const GUIDE = 'docs/operate/replace-a-machine.md';

/** The machine that runs the commands and the programs. */
export const OPERATOR = 'operator';

/**
 * Returns the code blocks under one of the guide's headings.
 *
 * @param names the machines that play the guide's `node-1`, `node-2` and so on
 */
export function blocksOf(heading: string, names: readonly string[]): readonly string[] {
  const blocks = commandsIn(GUIDE, heading);
  if (blocks.length === 0) throw new Error(`the guide has no commands under "${heading}"`);
  const nameOf = (role: string, number: string): string => {
    const name = names[Number(number) - 1];
    if (name === undefined) throw new Error(`no machine plays ${role} in "${heading}"`);
    return name;
  };
  return blocks.map((block) => block.replace(/\bnode-(\d)\b/g, nameOf));
}

/** Types commands on the operator's machine. Exported variables last from one script to the next. */
export class Operator {
  readonly #site: Site;
  readonly #progress: Progress;

  constructor(site: Site, progress: Progress) {
    this.#site = site;
    this.#progress = progress;
    symlinkSync(resolve('deploy'), site.path(OPERATOR, 'deploy'));
    site.write(OPERATOR, 'exported', '');
  }

  /** Runs all commands under a heading of the guide. */
  async follow(heading: string, names: readonly string[]): Promise<void> {
    this.#progress(`${heading} (${names.filter(Boolean).join(', ')})`);
    await this.run(blocksOf(heading, names).join(''));
  }

  /** Returns the script's output. Rejects at the first command that fails. */
  async run(script: string): Promise<string> {
    const shell = this.#site.spawn(OPERATOR, `. ./exported\nexec 2>&1\n${script}\nexport -p >exported`);
    shell.stdin.end();
    let output = '';
    for (const stream of [shell.stdout, shell.stderr]) stream.on('data', (chunk) => (output += chunk));
    const [code] = await once(shell, 'close');
    appendFileSync(this.#site.path(OPERATOR, 'log'), output);
    if (code !== 0) throw new Error(`these commands exited with ${code}:\n${script}\n${output}`);
    return output;
  }
}
