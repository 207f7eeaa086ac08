// Runs the app as real processes, and kills, restarts and edits them. Needs POSIX signals.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { describe, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';

const REQUEST_INTERVAL_MS = 200;
const children = new Set();
const folder = mkdtempSync(join(tmpdir(), 'repram-express-'));
const killAll = (list) => {
  for (const child of list) if (children.delete(child)) process.kill(-child.pid, 'SIGKILL');
};
process.on('exit', () => {
  killAll(children);
  rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
});
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

class Instance {
  /** Whether a load balancer would send requests here. */
  isServing = false;
  log = '';

  constructor(env) {
    this.env = { PATH: process.env.PATH, SESSION_SECRET: 'only for this test', ...env };
    // Its own entry file, so that an edit restarts only this instance.
    this.file = join(folder, `${env.PORT}.mjs`);
    writeFileSync(this.file, `import ${JSON.stringify(new URL('app.mjs', import.meta.url))};\n`);
  }

  start(...flags) {
    const child = spawn(process.execPath, [...flags, this.file], { cwd: folder, env: this.env, detached: true });
    this.child = child;
    children.add(child.on('exit', () => children.delete(child)));
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (this.log += text));
    this.lines = createInterface(child.stdout);
    return this.#serving();
  }

  async stop(signal) {
    this.child.kill(signal);
    const [code] = await once(this.child, 'exit');
    if (signal !== 'SIGKILL') assert.equal(code, 0);
  }

  edit() {
    appendFileSync(this.file, '// edited\n');
    return this.#serving();
  }

  async #serving() {
    await new Promise((resolve, reject) => {
      this.lines.on('line', (line) => line.includes('serving http') && resolve());
      this.lines.on('close', () => reject(new Error('the app has exited')));
      this.lines.on('line', (line) => line.includes('Failed running') && reject(new Error(line)));
    });
    this.isServing = true;
  }

  async expect(status, method, path, cookie = '') {
    const headers = { cookie, connection: 'close' };
    const response = await fetch(`http://127.0.0.1:${this.env.PORT}${path}`, { method, headers });
    const text = await response.text();
    assert.equal(response.status, status, `${method} ${path} returned ${response.status}: ${text}`);
    return response.headers;
  }

  async logIn(user) {
    return (await this.expect(204, 'POST', `/login/${user}`)).get('set-cookie').split(';')[0];
  }

  async expectRemaining(count, cookie) {
    assert.equal((await this.expect(200, 'GET', '/report', cookie)).get('x-ratelimit-remaining'), String(count));
  }
}

async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}

function scenario(name, count, run) {
  test(name, { timeout: 300_000 }, async (t) => {
    const ports = await freePorts(2 * count);
    const nodePorts = ports.splice(count);
    const PEERS = count > 1 ? nodePorts.map((port) => `127.0.0.1:${port}`).join() : '';
    const all = ports.map((PORT, i) => new Instance({ PORT, NODE_PORT: nodePorts[i], PEERS }));
    let hasPassed = false;
    t.after(() => {
      killAll(all.map((instance) => instance.child));
      if (!hasPassed) for (const { env, log } of all) console.error(`Log of ${env.NODE_PORT}:\n${log}`);
    });
    await run(all, t);
    hasPassed = true;
  });
}

/** Takes an instance out of service, and repeats `check` on the others during `change`. Then checks once more. */
async function during(all, instance, change, check) {
  const checkAll = () => Promise.all(all.filter((each) => each.isServing).map(check));
  let isDone = false;
  async function traffic() {
    while (!isDone) await Promise.all([checkAll(), pause(REQUEST_INTERVAL_MS)]);
  }
  instance.isServing = false;
  await Promise.all([traffic(), change().finally(() => (isDone = true))]);
  await checkAll();
}

describe('the app', { concurrency: true }, () => {
  scenario('keeps logins and limits through kills, a rolling restart and --watch', 3, async (all, t) => {
    const [a, b, c] = all;
    await Promise.all(all.map((instance) => instance.start()));
    const [ada, limited, loggedOut] = await Promise.all([a.logIn('ada'), b.logIn('bob'), c.logIn('eve')]);
    for (const left of [4, 3, 2, 1, 0]) await all[left % 3].expectRemaining(left, limited);
    await a.expect(204, 'POST', '/logout', loggedOut);
    let requests = 0;
    async function check(instance) {
      await instance.expect(200, 'GET', '/me', ada);
      await instance.expect(429, 'GET', '/report', limited);
      await instance.expect(401, 'GET', '/me', loggedOut);
      requests += 3;
    }

    // One instance coordinates the counters, so kill each in turn.
    for (const [i, instance] of all.entries()) {
      await during(all, instance, () => instance.stop('SIGKILL'), check);
      await all[(i + 1) % 3].expectRemaining(4 - i, ada);
      await during(all, instance, () => instance.start(), check);
    }

    for (const instance of all) {
      await during(all, instance, () => instance.stop('SIGTERM'), check);
      await during(all, instance, () => instance.start('--watch'), check);
    }
    await a.expectRemaining(1, ada);

    await during(all, c, () => c.edit(), check);
    await c.expectRemaining(0, ada);
    t.diagnostic(`${requests} requests during the changes got the right answer`);

    // Editing a shared file restarts all instances at once. That may lose the data, but must block nothing.
    await Promise.all(all.map((instance) => instance.edit()));
    await a.expect(204, 'POST', '/login/ada', ada);
    await c.expectRemaining(4, await b.logIn('dan'));
  });

  scenario('works alone under --watch, and starts empty after each edit', 1, async ([app]) => {
    await app.start('--watch');
    for (const editsLeft of [1, 0]) {
      const cookie = await app.logIn('ada');
      await app.expectRemaining(4, cookie);
      if (editsLeft === 0) break;
      await app.edit();
      await app.expect(401, 'GET', '/me', cookie);
      await app.expect(204, 'POST', '/login/ada', cookie);
    }
  });
});
