import { type ChildProcessByStdio, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { CLI } from '../../scripts/lib/node-process.js';
import type { StreamEvent } from '../../src/api/events/node-event.js';
import { closedPort } from '../support/closed-port.js';
import { ProcessCluster } from '../support/process-cluster.js';

/** Runs `repram-node watch` in a separate process, and lets a test wait for the events it prints. */
class WatchProcess {
  readonly #child: ChildProcessByStdio<null, Readable, null>;
  readonly #lines: AsyncIterableIterator<string>;

  constructor(url: string, ...flags: readonly string[]) {
    const args = [CLI, 'watch', '--url', url, ...flags];
    this.#child = spawn(process.execPath, args, {
      env: { PATH: process.env['PATH'] },
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    this.#lines = createInterface(this.#child.stdout)[Symbol.asyncIterator]();
  }

  /** Returns the next event, or undefined if the process exits first. */
  async next(): Promise<StreamEvent | undefined> {
    const { done, value } = await this.#lines.next();
    return done ? undefined : (JSON.parse(value) as StreamEvent);
  }

  /** Returns the events up to and including the first match. Rejects if the process exits first. */
  async until(isMeant: (event: StreamEvent) => boolean): Promise<StreamEvent[]> {
    const seen: StreamEvent[] = [];
    for (;;) {
      const event = await this.next();
      if (event === undefined) throw new Error(`watch exited after ${seen.map(({ kind }) => kind).join(', ')}`);
      seen.push(event);
      if (isMeant(event)) return seen;
    }
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** Resolves with the exit code, or with the signal that killed the process. */
  async exited(): Promise<number | NodeJS.Signals> {
    const child = this.#child;
    if (child.exitCode === null && child.signalCode === null) await once(child, 'exit');
    return child.exitCode ?? child.signalCode ?? 0;
  }

  async kill(): Promise<void> {
    this.signal('SIGKILL');
    await this.exited();
  }
}

const subject = (event: StreamEvent) => ('member' in event ? event.member.id : undefined);

/** The kinds of the events about one member, in order. */
const kindsOf = (events: readonly StreamEvent[], id: string) =>
  events.filter((event) => subject(event) === id).map(({ kind }) => kind);

describe('repram-node watch', () => {
  const cluster = new ProcessCluster();
  let watch: WatchProcess | undefined;
  beforeAll(() => cluster.start(3));
  afterEach(() => watch?.kill());
  afterAll(() => cluster.stop());

  it('shows a killed node being suspected, evicted, and returning after a restart', async () => {
    const first = cluster.node(0);
    const second = cluster.node(1);
    watch = new WatchProcess(first.url);
    const hello = await watch.next();
    expect(hello).toMatchObject({ kind: 'hello', node_id: 'node-1', members: [{}, {}] });

    await second.kill();
    const dying = await watch.until(({ kind }) => kind === 'evicted');
    expect(kindsOf(dying, second.id)).toEqual(['suspect', 'evicted']);
    expect(dying.at(-1)).toMatchObject({ member: { http_port: second.port, state: 'dead' } });

    await second.start();
    const isBack = ({ kind }: StreamEvent): boolean => kind === 'returned' || kind === 'joined';
    const back = await watch.until((event) => subject(event) === second.id && isBack(event));
    expect(back.at(-1)).toMatchObject({ member: { id: second.id, state: 'alive' } });
    expect(kindsOf([...dying, ...back], 'node-3')).not.toContain('evicted');

    watch.signal('SIGINT');
    expect(await watch.exited()).toBe(0);
  });

  it('shows a graceful leave, and keeps running while the watched node restarts', async () => {
    const first = cluster.node(0);
    const second = cluster.node(1);
    await cluster.complete();
    watch = new WatchProcess(first.url);
    await watch.next();
    second.signal('SIGTERM');
    const leaving = await watch.until(({ kind }) => kind === 'left');
    expect(leaving.at(-1)).toMatchObject({ member: { id: second.id, state: 'left' }, cause: 'said goodbye' });

    first.signal('SIGTERM');
    expect(await first.exited()).toBe(0);
    await first.start();
    const again = await watch.until((event) => event.kind === 'joined' && subject(event) === 'node-3');
    expect(again.slice(0, 2)).toMatchObject([{ kind: 'hello' }, { kind: 'gap' }]);
  });

  it('exits with 5 if the first connection fails', async () => {
    watch = new WatchProcess(`127.0.0.1:${await closedPort()}`);
    expect(await watch.next()).toBeUndefined();
    expect(await watch.exited()).toBe(5);
  });
});
