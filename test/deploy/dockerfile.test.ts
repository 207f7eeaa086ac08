import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { validate } from 'dockerfile-utils';
import { afterAll, describe, expect, it } from 'vitest';
import { eventually, startGroup } from '../../scripts/lib/node-process.js';
import { Installation } from './support/nodes.js';

const TEXT = readFileSync('deploy/docker/Dockerfile', 'utf8');

/** Parses an instruction written in exec (JSON) form. */
function commandOf(instruction: RegExp): readonly string[] {
  const [, command = 'null'] = instruction.exec(TEXT) ?? [];
  return JSON.parse(command);
}

const ENTRYPOINT = commandOf(/^ENTRYPOINT (\[.+\])$/m);
/** Only the image is sure to have tini, so the tests start the node without it. */
const INIT = ['tini', '-s', '--'];

describe('Dockerfile', () => {
  const installation = new Installation();
  afterAll(() => installation.remove());

  it('passes the linter', () => {
    expect(validate(TEXT)).toEqual([]);
  });

  it('installs an init and runs the node under it', () => {
    expect(TEXT).toMatch(/^RUN .*apt-get install .* tini /m);
    expect(ENTRYPOINT.slice(0, INIT.length)).toEqual(INIT);
  });

  it("gives the node's user the data directory of the Compose file and the StatefulSet", () => {
    const [, owner, path] = /^RUN install --directory --owner (\w+) .* (\S+)\nUSER \1$/m.exec(TEXT) ?? [];
    expect(owner).toBe('node');
    expect(readFileSync('deploy/compose.yaml', 'utf8')).toContain(`REPRAM_DATA_DIR: ${path}\n`);
    expect(readFileSync('deploy/kubernetes/statefulset.yaml', 'utf8')).toContain(`REPRAM_DATA_DIR, value: ${path} }`);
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

  it('starts a node whose health check passes until it stops, without seeing its flags', async () => {
    const { folder } = installation;
    const [, name = '', path = ''] = /^ENV (\w+)=(\/dev\/shm\/\S+)$/m.exec(TEXT) ?? [];
    // Port 0 keeps the check away from port 8080 if it misses the file.
    const env = { [name]: path.replace('/dev/shm', folder), REPRAM_HTTP_PORT: '0' };
    expect(await installation.run(['repram-node', 'tls', 'init', '--nodes', 'a.test', '--out', folder])).toBe(0);
    const tls = ['--tls-cert-file', `${folder}/a.test.crt`, '--tls-key-file', `${folder}/a.test.key`];
    const flags = ['--network', 'private', '--host', '127.0.0.1', ...tls];
    const node = startGroup([...ENTRYPOINT.slice(INIT.length), ...flags], { ...installation.env, ...env }, 'ignore');
    const exited = once(node, 'exit');
    const check = commandOf(/^ +CMD (\[.+\])$/m);
    await eventually(() => existsSync(path.replace('/dev/shm', folder)), 'the node to write its URL');
    expect(await installation.run(check, env)).toBe(0);
    node.kill('SIGTERM');
    expect(await exited).toEqual([0, null]);
    expect(await installation.run(check, env)).toBe(1);
  });
});
