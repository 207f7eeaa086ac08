import type { Change, Repram } from '../../../../src/client/types.js';
import type { World } from '../../world/world.js';
import { running, SimCluster } from '../cluster.js';
import { recovered } from '../jobs/jobs.js';
import { between, chance, pick } from '../random.js';
import type { Scenario } from '../scenario.js';
import { Program } from './program.js';
import { finish } from './programs.js';

export const NO_DEAD_VALUE = 'after a sleep, no value has more time left than it really has';
export const NO_FALSE_END = 'after a sleep, no live key is reported as gone';
const NO_MISSED_CHANGE = 'after a sleep, watches report what has changed';

/** Covers whole seconds, and the time for which a client accepts an answer as fresh. */
const SLACK_MS = 3000;
const SHORT_S = 2;
const LONG_S = 600;

/** Knows when each value ends, and checks what a sleeper reports. */
class Truth {
  readonly #world: World;
  readonly #endsMs = new Map<string, number>();
  /** The last change of each key, for each watch. */
  readonly #watches = new Map<string, Map<string, Change['kind']>>();

  constructor(world: World) {
    this.#world = world;
  }

  async put(client: Repram, key: string, ttl: number): Promise<void> {
    this.#endsMs.delete(key);
    await client.put(key, 'x', { ttl, exactTtl: true });
    this.#endsMs.set(key, this.#world.elapsedMs + ttl * 1000);
  }

  check(call: string, info: { readonly key: string; readonly expiresIn: number } | undefined): void {
    if (info === undefined) return;
    this.#world.count('values that sleepers got');
    const leftMs = Math.round((this.#endsMs.get(info.key) ?? Number.POSITIVE_INFINITY) - this.#world.elapsedMs);
    if (info.expiresIn * 1000 > leftMs + SLACK_MS)
      this.#world.violated(NO_DEAD_VALUE, `${call} gave ${info.key} ${info.expiresIn} s, but it has ${leftMs} ms`);
  }

  async follow(name: string, changes: AsyncIterable<Change>): Promise<void> {
    const last = new Map<string, Change['kind']>();
    this.#watches.set(name, last);
    for await (const change of changes) {
      last.set(change.key, change.kind);
      if (change.kind === 'written') this.check(name, change);
      else if (change.key === 'k/renewed') this.#world.violated(NO_FALSE_END, `${name} reported it as ${change.kind}`);
    }
  }

  expectLast(key: string, kind: Change['kind']): void {
    for (const [name, last] of this.#watches)
      if (last.get(key) !== kind) this.#world.violated(NO_MISSED_CHANGE, `${name} has ${key} as ${last.get(key)}`);
  }
}

async function play(world: World, hasOwnNode: boolean): Promise<void> {
  world.resetObservers();
  const cluster = await running(new SimCluster(world, { haveDisks: true }), 3);
  const members = [...cluster.seats];
  const own = hasOwnNode ? cluster.addTransients(1) : [];
  await cluster.startAll();
  await recovered(cluster);
  const laptop = new Program(cluster, 'laptop');
  const truth = new Truth(world);
  const { rng } = laptop;
  const other = new Program(cluster, 'other').connect(members);
  // Streams aren't simulated, so watches need sessions.
  const [watcher, reader] = [true, undefined].map((hasSessions) =>
    laptop.connect(hasOwnNode ? own : members, hasSessions),
  ) as [Repram, Repram];
  const sleepMs = pick(rng, [between(rng, 3000, 6000), between(rng, 6000, 15_000), between(rng, 15_000, 45_000)]) ?? 0;

  const sleep = (): void => {
    world.note('fault', `the laptop sleeps for ${sleepMs.toFixed(0)} ms`);
    // Without a node, the laptop may be a Linux machine, whose monotonic clock stops.
    laptop.sleep(sleepMs, !hasOwnNode && chance(rng, 0.5));
    if (!hasOwnNode && chance(rng, 0.5)) laptop.links.resetAll();
    for (const { node } of own) if (node) world.stall(node, sleepMs);
  };
  const run = async (): Promise<void> => {
    await other.keep('k/renewed', 'x', { ttl: 3, exactTtl: true });
    await truth.put(other, 'k/a', LONG_S);
    const mirror = watcher.mirror('k/');
    await mirror.ready();
    const watches = [
      truth.follow('watch', watcher.watch('k/', { existing: true })),
      truth.follow('mirror.watch', mirror.watch('k/', { existing: true })),
    ];
    const waits = ['k/short', 'k/long'].map(async (key) => truth.check('wait', await reader.wait(key, { for: 60 })));
    await world.clock.sleep(between(rng, 1000, 3000));
    await truth.put(other, 'k/ending', 3);
    await world.clock.sleep(200);
    const listing = reader.list('k/')[Symbol.asyncIterator]();
    await listing.next();
    const read = reader.getEntry('k/ending').then((entry) => truth.check('getEntry', entry));
    await world.clock.sleep(between(rng, 0, 1));
    sleep();
    const woken = world.clock.sleep(sleepMs + 1);
    await Promise.all([truth.put(other, 'k/short', SHORT_S), truth.put(other, 'k/long', LONG_S)]);
    await woken;
    if (!(await reader.exists('k/renewed'))) world.violated(NO_FALSE_END, 'exists says false');
    for (let next = await listing.next(); !next.done; next = await listing.next()) truth.check('list', next.value);
    for (const key of ['k/short', 'k/ending', 'k/long']) truth.check('mirror', await mirror.getEntry(key));
    await world.clock.sleep(15_000);
    truth.expectLast('k/long', 'written');
    truth.expectLast('k/ending', 'expired');
    await truth.put(other, 'k/short', LONG_S);
    await Promise.all([read, ...waits]);
    await Promise.all([watcher.close(), reader.close(), ...watches]);
    await other.close();
  };
  await finish(world, run());
}

export const SLEEPS: readonly Scenario[] = [
  {
    name: 'client-sleeps',
    summary: 'a program sleeps during reads, waits, listings and watches, and gets no expired value on waking',
    isUnrestricted: true,
    play: (world) => play(world, false),
  },
  {
    name: 'node-sleeps',
    summary: 'a program sleeps with its attached node, which reports no live key as expired on waking',
    isUnrestricted: true,
    play: (world) => play(world, true),
  },
];
