import { Resolver } from 'node:dns/promises';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { formatHostPort } from '../../../../src/basics/address.js';
import type { NodeConfig } from '../../../../src/config/node-config.js';
import { defaultConfig } from '../../../../src/config/resolve.js';
import {
  FRESH_MS,
  MAX_SEEDS_OF_A_NAME,
  SeedDomains,
  type SeedResolver,
} from '../../../../src/host/seeds/seed-domains.js';
import { type RunningNode, startNode } from '../../../../src/node/node.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const record = (name: string, priority = 0, weight = 1, port = 8080) => ({ name, port, priority, weight });
const failure = (code: string) => Object.assign(new Error(code), { code });

let clock: VirtualClock;
let log: RecordingLog;
let metrics: ReadableMetrics;
/** The fake DNS answers. */
let records: ReturnType<typeof record>[] | Error;
let addresses: string[] | Error;
let asked: string[];

beforeEach(() => {
  clock = new VirtualClock();
  log = new RecordingLog();
  metrics = new ReadableMetrics();
  records = failure('ENOTFOUND');
  addresses = failure('ENOTFOUND');
  asked = [];
});

function domains() {
  const answer = async <T>(name: string, said: T | Error): Promise<T> => {
    asked.push(name);
    if (said instanceof Error) throw said;
    return said;
  };
  const resolver: SeedResolver = {
    srv: (name) => answer(name, records),
    addresses: (name) => answer(name, addresses),
  };
  const ports = { clock, rng: new SeededRng(1), log, metrics };
  return new SeedDomains(ports, [{ host: 'seeds.test', port: 9090 }], resolver);
}

async function seedsOf(source: SeedDomains) {
  await source.refresh();
  return source.seeds().map(formatHostPort);
}

describe('SeedDomains', () => {
  it('orders SRV records by priority, keeps their ports, and skips invalid ones', async () => {
    records = [
      record('last.test.', 9),
      record('pod-0.seeds.test.', 1, 0, 8081),
      record('no port.test', 0),
      record('zero.test', 0, 1, 0),
      record('First.test', 0),
    ];
    expect(await seedsOf(domains())).toEqual(['first.test:8080', 'pod-0.seeds.test:8081', 'last.test:8080']);
    expect(asked).toEqual(['_gossip._tcp.seeds.test']);
  });

  it('falls back to address records with the configured port if there are no SRV records', async () => {
    addresses = ['192.0.2.1', '2001:db8::1'];
    for (const none of ['ENOTFOUND', 'ENODATA', 'ESERVFAIL']) {
      records = failure(none);
      expect((await seedsOf(domains())).sort(), none).toEqual(['192.0.2.1:9090', '[2001:db8::1]:9090']);
    }
  });

  it('returns no seeds if the only SRV record says the service is unavailable', async () => {
    records = [record('')];
    addresses = ['192.0.2.1'];
    expect(await seedsOf(domains())).toEqual([]);
    expect(log.messages('warn')).toEqual(['seed domain lists no nodes']);
  });

  it('picks up a name that appears later, tracks it, and reports each change once', async () => {
    const source = domains();
    const changed = vi.fn();
    source.subscribe(changed);
    expect(source.hasRefreshed).toBe(false);
    expect(await seedsOf(source)).toEqual([]);
    expect([source.hasRefreshed, changed.mock.calls.length]).toEqual([true, 0]);
    records = [record('a.test'), record('b.test')];
    await source.refresh();
    records = [record('b.test'), record('a.test')];
    await source.refresh();
    expect(changed).toHaveBeenCalledTimes(1);
    records = [record('c.test')];
    expect(await seedsOf(source)).toEqual(['c.test:8080']);
    records = [];
    expect(await seedsOf(source)).toEqual([]);
    expect(changed).toHaveBeenCalledTimes(3);
    expect(log.messages('info')).toHaveLength(2);
    expect(log.messages('warn')).toHaveLength(2);
  });

  it.each(['ESERVFAIL', 'ETIMEOUT'])('keeps the last SRV records while the resolver returns %s', async (code) => {
    records = [record('a.test')];
    addresses = ['192.0.2.1'];
    const source = domains();
    await source.refresh();
    records = failure(code);
    expect(await seedsOf(source)).toEqual(['a.test:8080']);
    expect(log.messages('warn')).toEqual(['cannot resolve seed domain']);
  });

  it('queries on demand if its answer is missing or stale, and never after stop', async () => {
    const source = domains();
    expect(source.seeds()).toEqual([]);
    await source.refresh();
    source.seeds();
    expect(asked).toHaveLength(2);
    await clock.run(FRESH_MS);
    source.seeds();
    source.seeds();
    await source.refresh();
    expect(asked).toHaveLength(4);
    source.stop();
    await source.refresh();
    expect(asked).toHaveLength(4);
  });

  it('keeps a stable subset if there are too many records, and counts the rest', async () => {
    const many = Array.from({ length: MAX_SEEDS_OF_A_NAME + 5 }, (_, i) => record(`n${i}.test`));
    records = many;
    const source = domains();
    const changed = vi.fn();
    source.subscribe(changed);
    expect(await seedsOf(source)).toHaveLength(MAX_SEEDS_OF_A_NAME);
    records = many.toReversed();
    await source.refresh();
    expect(changed).toHaveBeenCalledTimes(1);
    expect(metrics.value('repram_seeds_dropped_total')).toBe(10);
  });
});

describe('a node with a seed domain', () => {
  afterEach(() => vi.restoreAllMocks());

  async function start(more: Partial<NodeConfig>) {
    const config = {
      ...defaultConfig(),
      network: 'private' as const,
      httpPort: 0,
      host: '127.0.0.1',
      address: '127.0.0.1',
    };
    const node = await startNode({ ...config, drainTimeoutMs: 100, ...more }, { log: new RecordingLog() });
    onTestFinished(() => node.stop());
    return node;
  }

  it('joins the listed nodes, and joins newly listed ones once those are gone', async () => {
    const resolveSrv = vi.spyOn(Resolver.prototype, 'resolveSrv');
    const first = await start({});
    const second = await start({});
    resolveSrv.mockResolvedValue([record('127.0.0.1', 0, 1, first.port)]);
    const node = await start({ seedDomains: [{ host: 'seeds.test', port: 8080 }] });
    const joined = (other: RunningNode) =>
      new Promise<void>((resolve) => {
        node.events.subscribe((event) => {
          if (event.kind === 'joined' && event.member.id === other.nodeId) resolve();
        });
      });
    await node.joined;
    const rejoined = joined(second);
    resolveSrv.mockResolvedValue([record('127.0.0.1', 0, 1, second.port)]);
    await first.stop();
    await rejoined;
    expect(resolveSrv).toHaveBeenCalledWith('_gossip._tcp.seeds.test');
  });
});
