import { existsSync, readFileSync } from 'node:fs';
import { validate } from 'dockerfile-utils';
import { afterAll, describe, expect, it } from 'vitest';
import { freePort, NodeProcess } from '../../scripts/lib/node-process.js';
import { Installation } from './support/nodes.js';

const TEXT = readFileSync('deploy/docker/Dockerfile', 'utf8');

/** Parses an instruction written in exec (JSON) form. */
function commandOf(instruction: RegExp): readonly string[] {
  const [, command = 'null'] = instruction.exec(TEXT) ?? [];
  return JSON.parse(command);
}

describe('Dockerfile', () => {
  const installation = new Installation();
  afterAll(() => installation.remove());

  it('passes the linter', () => {
    expect(validate(TEXT)).toEqual([]);
  });

  it('copies only files that exist after a build', () => {
    const copies = [...TEXT.matchAll(/^COPY --from=build (.+) \S+$/gm)].flatMap(([, sources = '']) =>
      sources.split(' '),
    );
    const names = copies.map((source) => source.replace('/opt/repram-node/', ''));
    expect(names).toContain('dist');
    expect(names.filter((name) => !existsSync(name))).toEqual([]);
    const [, command = ''] = /^RUN ln -s \/opt\/repram-node\/(\S+) /m.exec(TEXT) ?? [];
    expect(existsSync(command)).toBe(true);
  });

  it('starts a node whose health check passes until it stops', async () => {
    const command = commandOf(/^ENTRYPOINT (\[.+\])$/m);
    const check = commandOf(/^ +CMD (\[.+\])$/m);
    const node = new NodeProcess('image', await freePort(), installation.env, { command });
    const env = { REPRAM_HTTP_PORT: String(node.port) };
    await node.start();
    expect(await installation.run(check, env)).toBe(0);
    node.signal('SIGTERM');
    expect(await node.exited()).toBe(0);
    expect(await installation.run(check, env)).toBe(1);
  });
});
