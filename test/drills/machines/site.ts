import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { NamespaceNetwork, run } from '../network.js';

/** Relative to the project's root, where npm runs the drills. */
const STAND_INS = resolve('test/drills/machines/bin');

/** Named machines, each with its own network namespace, /etc and home directory. Only use this under `runInside`. */
export class Site {
  readonly names: readonly string[];
  readonly #folder: string;

  constructor(folder: string, names: readonly string[]) {
    this.#folder = folder;
    this.names = names;
    const { places } = new NamespaceNetwork(names.length);
    const hosts = places.map(({ host }, index) => `${host} ${names[index]}\n`).join('');
    for (const [index, name] of names.entries()) {
      mkdirSync(this.path(name, 'etc'), { recursive: true });
      this.write(name, 'enter', places[index]?.enter.join(' ') ?? '');
      this.write(name, 'etc/hosts', `127.0.0.1 localhost\n${hosts}`);
      this.write(name, 'etc/nsswitch.conf', 'hosts: files\n');
      this.write(name, 'etc/passwd', 'root:x:0:0::/:/bin/sh\n');
      // A user namespace has no other group than 0.
      this.write(name, 'etc/group', 'repram:x:0:\n');
    }
  }

  /** The path of a file in a machine's home directory. */
  path(name: string, file: string): string {
    return join(this.#folder, name, file);
  }

  write(name: string, file: string, text: string): void {
    writeFileSync(this.path(name, file), text);
  }

  /** Returns no lines if the file doesn't exist. */
  lines(name: string, file: string): readonly string[] {
    const path = this.path(name, file);
    return existsSync(path) ? readFileSync(path, 'utf8').trimEnd().split('\n') : [];
  }

  isRunning(name: string): boolean {
    return existsSync(this.path(name, 'pid'));
  }

  /** Starts a shell script on a machine. */
  spawn(name: string, script: string): ChildProcessWithoutNullStreams {
    const path = [STAND_INS, dirname(process.execPath), process.env['PATH']].join(':');
    const env = { PATH: path, DRILL_MACHINES: this.#folder };
    return spawn(join(STAND_INS, 'on-machine'), [name, 'sh', '-ec', script], { env });
  }

  /** The link goes down first, so that the other machines get no resets and see only silence. */
  cutPower(name: string): void {
    const [enter = ''] = this.lines(name, 'enter');
    run([...enter.split(' '), 'ip', 'link', 'set', 'eth0', 'down']);
    const [pid] = this.lines(name, 'pid');
    process.kill(Number(pid), 'SIGKILL');
  }
}
