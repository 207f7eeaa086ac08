import type { Rng } from '../../../../src/ports/ports.js';
import type { World } from '../../world/world.js';
import { running, type Seat, SimCluster } from '../cluster.js';
import { recovered } from '../jobs/jobs.js';
import { between, chance, pick } from '../random.js';
import type { Scenario } from '../scenario.js';
import { Program } from './program.js';
import { FIRST_LIST_MS, finish } from './programs.js';

export const LOCKS_AND_PUTS = 'a lock and a put never both succeed';

/** No lock or value expires during a run. */
const TTL_S = 900;
const ROUNDS = 2;
const RACES = 30;
/** The voters forget an unfenced key after 10 to 15 s. */
const FORGETTING_MS = 20_000;

type Client = Program['client'];
type PutEnd = 'written' | 'refused' | 'unknown';

/** What the programs know about one key. */
interface Race {
  readonly key: string;
  lock: 'none' | 'held' | 'released' | 'unknown';
  release?: () => Promise<void>;
  readonly puts: Map<string, PutEnd>;
  readonly reads: Set<string | undefined>;
}

interface Stage {
  readonly cluster: SimCluster;
  readonly rng: Rng;
  /** One client for each node. */
  readonly clients: ReadonlyMap<Seat, Client>;
}

/** Starts a fault, and returns what ends it. */
type Fault = (stage: Stage, victim: Seat) => () => void;

function disturbLinks(conditions: Parameters<World['network']['setLink']>[2], isBothWays: boolean): Fault {
  return ({ cluster }, victim) => {
    const own = cluster.machine(victim);
    const others = cluster.seats.filter((seat) => seat !== victim).map((seat) => cluster.machine(seat));
    const set = (next: typeof conditions): void => {
      for (const other of others) {
        cluster.world.network.setLink(other, own, next);
        if (isBothWays) cluster.world.network.setLink(own, other, next);
      }
    };
    cluster.world.note('fault', `links: ${JSON.stringify(conditions)}`, victim.id);
    set(conditions);
    return () => set(undefined);
  };
}

const crash: Fault = ({ cluster }, victim) => {
  if (victim.node) cluster.world.kill(victim.node);
  return () => cluster.start(victim);
};

const restart: Fault = (stage, victim) => {
  crash(stage, victim)();
  return () => undefined;
};

const cutOff = disturbLinks({ path: 'silent' }, true);
const FAULTS = [
  cutOff,
  cutOff,
  crash,
  restart,
  disturbLinks({ delay: { kind: 'uniform', minMs: 50, maxMs: 400 } }, false),
];

async function put(client: Client, race: Race, value: string): Promise<void> {
  const end = await client.put(race.key, value, { ttl: TTL_S }).then(
    (): PutEnd => 'written',
    ({ code }): PutEnd => (code === 'key_is_lock' ? 'refused' : 'unknown'),
  );
  race.puts.set(value, end);
}

async function claim(client: Client, race: Race, releases: boolean): Promise<void> {
  race.lock = 'unknown';
  const lock = await client.claim(race.key, { ttl: TTL_S, wait: 0 });
  race.lock = lock === undefined ? 'none' : 'held';
  if (lock === undefined) return;
  race.release = () => lock.release();
  if (!releases) return;
  race.lock = 'released';
  await lock.release();
}

/** A claim, a put and a read start within a few milliseconds, on any nodes. */
async function run({ cluster, clients, rng }: Stage, race: Race, startMs: number): Promise<void> {
  const soon = async (call: (client: Client) => Promise<unknown>): Promise<void> => {
    await cluster.world.clock.sleep(startMs + between(rng, 0, 12));
    await call(pick(rng, [...clients.values()]) as Client).catch(() => undefined);
  };
  const releases = chance(rng, 0.3);
  await Promise.all([
    soon((client) => claim(client, race, releases)),
    !releases && chance(rng, 0.6) && soon((client) => put(client, race, 'first')),
    soon(async (client) => race.reads.add(await client.get(race.key))),
  ]);
}

function faultIn({ lock, puts, reads }: Race, value: string | undefined): string | undefined {
  const written = [...puts.keys()].findLast((each) => puts.get(each) === 'written');
  const isData = value !== undefined && puts.has(value);
  const seen = [...reads, value].find((each) => each !== undefined && puts.get(each) === 'refused');
  if (seen !== undefined) return `a read has seen the refused put "${seen}"`;
  if (lock === 'held' && written !== undefined) return `the put "${written}" was confirmed while the lock was held`;
  if (lock === 'held' && (isData || value === undefined)) return 'the holder has lost its lock';
  if (written !== undefined && !isData) return `the confirmed put "${written}" is gone`;
  return lock === 'none' && value !== undefined && !isData ? 'a refused claim has taken the lock' : undefined;
}

/** A key with data must not be blocked either, so this also deletes it. */
async function check(world: World, client: Client, race: Race): Promise<void> {
  const value = await client.get(race.key);
  const fault = faultIn(race, value);
  if (fault !== undefined) world.violated(LOCKS_AND_PUTS, `${race.key}: ${fault}`);
  if (value !== undefined && race.puts.has(value)) await client.delete(race.key);
  world.count(`races that ended with ${value !== undefined && race.puts.has(value) ? 'data' : `lock ${race.lock}`}`);
}

async function playRound(stage: Stage, round: number): Promise<void> {
  const { cluster, clients, rng } = stage;
  const { world } = cluster;
  const members = cluster.seats.filter(({ node }) => !node?.isTransient);
  const victim = pick(rng, members) as Seat;
  const other = pick(
    rng,
    members.filter((seat) => seat !== victim),
  ) as Seat;
  const clientBesides = (seat: Seat): Client =>
    clients.get(pick(rng, members.toSpliced(members.indexOf(seat), 1)) as Seat) as Client;
  const races = Array.from(
    { length: RACES },
    (_, at): Race => ({ key: `key-${round}-${at}`, lock: 'none', puts: new Map(), reads: new Set() }),
  );
  const racing = Promise.all(races.map((race) => run(stage, race, between(rng, 0, 60))));
  await world.run(between(rng, 0, 50));
  const end = (pick(rng, FAULTS) as Fault)(stage, victim);
  await world.run(2000);
  await finish(world, Promise.all(races.map((race) => chance(rng, 0.7) && put(clientBesides(victim), race, 'second'))));
  await world.run(pick(rng, [0, FORGETTING_MS, FORGETTING_MS]) ?? 0);
  end();
  await recovered(cluster);
  await finish(world, racing);
  // The victim's old votes now count in a bare majority.
  const endSecond = chance(rng, 0.7) ? cutOff(stage, other) : undefined;
  await world.run(12_000);
  await finish(world, Promise.all(races.map((race) => check(world, clientBesides(other), race))));
  endSecond?.();
  await world.run(3000);
  await recovered(cluster);
  await finish(world, Promise.all(races.map(({ release }) => release?.())));
}

async function play(world: World): Promise<void> {
  // The oracle knows only the writes of its own clients.
  world.resetObservers();
  const rng = world.fork('lock races');
  const cluster = await running(new SimCluster(world, { haveDisks: true }), pick(rng, [3, 3, 4, 5]) ?? 3);
  if (chance(rng, 0.4)) cluster.addTransients(1);
  await cluster.startAll();
  await recovered(cluster);
  await world.run(FIRST_LIST_MS);
  world.network.setBase({ delay: { kind: 'uniform', minMs: 0.2, maxMs: 6 } });
  const program = new Program(cluster, 'program');
  program.onWarning = () => undefined;
  const clients = new Map(cluster.seats.map((seat) => [seat, program.connect([seat])]));
  // The first long lock changes the voter list.
  await finish(world, program.client.claim('first', { ttl: TTL_S }));
  await finish(world, Promise.all([...clients.values()].map((client) => client.get('first'))));
  for (let round = 0; round < ROUNDS; round++) await playRound({ cluster, rng, clients }, round);
}

export const lockRaces: Scenario = {
  name: 'lock-races',
  summary: 'claims, puts and reads race for the same keys, while a voter crashes, restarts, is slow or is cut off',
  isUnrestricted: true,
  play,
};
