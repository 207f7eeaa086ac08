import { beforeEach, describe, expect, it } from 'vitest';
import { defaultConfig } from '../../../../src/config/resolve.js';
import { createOmega, type OmegaConfig } from '../../../../src/host/omega-io/create-omega.js';
import { expiredListError } from '../../../../src/host/omega-io/expired-list.js';
import { ListRenewal } from '../../../../src/host/omega-io/list-renewal.js';
import type { HttpGetAnswer, TxtAnswer } from '../../../../src/omega/ports.js';
import type { OmegaStatus } from '../../../../src/omega/refresher.js';
import { formatPublicKey } from '../../../../src/omega/root-list.js';
import { RETRY_MS, Reloads } from '../../../../src/runtime/reloads.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../../../support/ports.js';
import { DAY_S, KEYS, MemoryFiles, START_S, signedLine } from '../../../support/root-lists.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

describe('create omega', () => {
  const SELF = { host: 'a.test', port: 8080 };
  const PEER = { host: 'peer.test', port: 1 };
  const KEY = formatPublicKey(KEYS.publicKey);

  let clock: VirtualClock;
  let log: RecordingLog;
  let reloads: Reloads;
  let files: MemoryFiles;
  let txt: (name: string) => TxtAnswer;

  beforeEach(() => {
    clock = new VirtualClock();
    log = new RecordingLog();
    reloads = new Reloads(clock);
    files = new MemoryFiles();
    txt = (name) => ({ kind: 'found', records: [name.startsWith('_bootstrap') ? 'omega=list.test' : signedLine()] });
  });

  function omega(config: Partial<OmegaConfig>, self = SELF) {
    const ports = { clock, rng: new SeededRng(1), log, reloads, metrics: new ReadableMetrics() };
    const http = { get: async (): Promise<HttpGetAnswer> => ({ kind: 'ok', text: signedLine() }) };
    const resolver = { txt: async (name: string) => txt(name) };
    const machine = { http, resolver, files, home: '/home' };
    return createOmega({ ...defaultConfig(), omegaPublicKeys: [KEY], ...config }, { address: self }, ports, machine);
  }

  async function started(config: Partial<OmegaConfig>, self = SELF) {
    const made = omega(config, self);
    if (made === undefined) throw new Error('no omega');
    const ready = made.start();
    await clock.run(0);
    await ready;
    return made;
  }

  describe('ListRenewal', () => {
    const MINUTE_MS = 60_000;
    const publish = () => files.files.set('/list', signedLine({ expiresS: Math.floor(clock.nowMs() / 1000) + 3600 }));

    async function renewing(config: Partial<OmegaConfig> = {}, metrics = new ReadableMetrics()) {
      publish();
      const made = omega({ omegaFile: '/list', ...config });
      if (made === undefined) throw new Error('no omega');
      const renewal = new ListRenewal({ clock, log, metrics }, { ...defaultConfig(), ...config }, made);
      renewal.start();
      void made.start();
      await clock.run(0);
      return renewal;
    }

    it.each(['source', 'cache'])('allows a restart within a minute after the %s is repaired', async (repaired) => {
      files.broken.set('/cache', 'EROFS');
      const working = txt;
      const config = { ...defaultConfig(), omegaPublicKeys: [KEY], omegaDomain: 'net.test', cacheDir: '/cache' };
      const made = omega(config);
      if (made === undefined) throw new Error('no omega');
      const renewal = new ListRenewal({ clock, log, metrics: new ReadableMetrics() }, config, made);
      renewal.start();
      void made.start();
      await clock.run(MINUTE_MS);
      txt = () => ({ kind: 'found', records: [] });
      void made.refresh();
      await clock.run(18 * MINUTE_MS);
      expect(renewal.outlook.unstartable).toContain('neither fetch nor cache');
      if (repaired === 'source') txt = working;
      else files.broken.clear();
      await clock.run(MINUTE_MS);
      expect(renewal.outlook).toEqual({});
    });

    it.each([
      [{ network: 'public' }, 1],
      [{ network: 'public', peers: [PEER] }, 1],
      [{ network: 'private' }, 1],
      [{ network: 'private', peers: [PEER] }, 0],
    ] as const)('tells Prometheus whether a node with %j needs the list', async (config, needed) => {
      const metrics = new ReadableMetrics();
      await renewing(config, metrics);
      expect(metrics.value('repram_omega_list_needed')).toBe(needed);
    });

    it('never warns about short lists that are renewed with a quarter left', async () => {
      const renewal = await renewing();
      for (let minute = 1; minute < 200; minute++) {
        await clock.run(MINUTE_MS);
        if (minute % 45 === 0) publish();
        expect(renewal.outlook).toEqual({});
      }
      expect(log.messages('warn')).toEqual([]);
    });

    it.each([
      [{}, true],
      [{ peers: [PEER] }, true],
      [{ network: 'private', peers: [PEER] }, false],
    ] as const)('warns until a new list is published, with %j', async (config, isNeeded) => {
      const renewal = await renewing(config);
      await clock.run(50 * MINUTE_MS);
      expect(renewal.outlook).toEqual({ expiring: [{ what: 'root_list', seconds: 600 }] });
      await clock.run(20 * MINUTE_MS);
      expect('unstartable' in renewal.outlook).toBe(isNeeded);
      expect(log.messages('warn').filter((text) => text.includes('expires soon'))).toHaveLength(1);
      publish();
      await clock.run(MINUTE_MS);
      expect(renewal.outlook).toEqual({});
    });
  });

  describe('createOmega', () => {
    it.each([{}, { omegaDomain: 'net.test' }])('reports a rejected file until it is fixed, with %j', async (more) => {
      const made = await started({ omegaFile: '/list', ...more });
      await clock.run(RETRY_MS);
      expect(reloads.rejected).toEqual([{ file: 'root_list', reason: 'cannot read the file: ENOENT' }]);
      files.files.set('/list', 'nonsense');
      await clock.run(RETRY_MS);
      expect(reloads.rejected[0]?.reason).toContain('not name=value');
      files.files.set('/list', signedLine());
      await clock.run(RETRY_MS);
      expect([reloads.rejected, made.status().state]).toEqual([[], 'valid']);
    });

    it.each<[string, Partial<OmegaConfig>]>([
      ['DNS', { omegaDomain: 'net.test' }],
      ['a URL', { omegaUrl: 'https://net.test/list?token=1' }],
      ['a file', { omegaFile: '/list' }],
      ['the configuration', { omegaList: signedLine() }],
    ])('finds the roots through %s', async (_, config) => {
      files.files.set('/list', signedLine());
      const made = await started(config);
      expect(made.seeds()).toEqual([SELF, { host: 'b.test', port: 8080 }]);
      expect(made.admitsJoiners()).toBe(true);
      expect(made.status()).toEqual({
        state: 'valid',
        root: true,
        trusted_keys: [KEY],
        list: {
          version: 'omega-v1',
          expires_unix_seconds: START_S + DAY_S,
          nodes: ['a.test:8080', 'b.test:8080'],
          key: KEY,
        },
        last_refresh_unix_seconds: START_S,
      });
      expect(files.files.has('/home/.repram/cache/root-list.json')).toBe(true);
      expect(JSON.stringify(log.lines)).not.toContain('token');
      made.stop();
      expect(clock.pendingTimers).toBe(0);
    });

    it('returns undefined without a source', () => {
      expect(omega({})).toBeUndefined();
      expect(omega({ peers: [PEER] })).toBeUndefined();
    });

    it.each([[[]], [['nonsense']], [[Buffer.alloc(32, 0xff).toString('base64')]]])('rejects the keys %j', (keys) => {
      expect(() => omega({ omegaDomain: 'net.test', omegaPublicKeys: keys })).toThrow(
        expect.objectContaining({ code: 'BAD_CONFIG' }),
      );
    });

    it('admits no joiners on an unlisted public node, but does on a private node', async () => {
      const other = { host: 'other.test', port: 8080 };
      const publicNode = await started({ omegaDomain: 'net.test' }, other);
      expect([publicNode.status().root, publicNode.admitsJoiners()]).toEqual([false, false]);
      publicNode.stop();
      const privateNode = await started({ omegaDomain: 'net.test', network: 'private' }, other);
      expect(privateNode.admitsJoiners()).toBe(true);
      privateNode.stop();
    });

    it('looks for a newer list after rejecting a joiner, at a limited rate', async () => {
      let asked = 0;
      const answer = txt;
      const made = await started({ omegaDomain: 'net.test' }, { host: 'other.test', port: 8080 });
      txt = (name) => {
        if (name.startsWith('_bootstrap')) asked++;
        return answer(name);
      };
      for (let second = 0; second < 65; second++) {
        expect(made.admitsJoiners()).toBe(false);
        await clock.run(1000);
      }
      expect(asked).toBe(2);
      made.stop();
    });

    it('notifies subscribers when it accepts a list', async () => {
      const made = omega({ omegaDomain: 'net.test' });
      const told: string[][] = [];
      made?.subscribe(() => void told.push(made.seeds().map(({ host }) => host)));
      void made?.start();
      await clock.run(0);
      expect(told).toEqual([['a.test', 'b.test']]);
      made?.stop();
    });

    it('uses explicit peers instead of the list on a public network, and before it on a private one', async () => {
      const publicNode = await started({ omegaDomain: 'net.test', peers: [PEER] });
      expect(publicNode.seeds()).toEqual([PEER]);
      expect(log.messages('warn')).toEqual([expect.stringContaining('list still decides which nodes are roots')]);
      publicNode.stop();
      const privateNode = await started({ omegaDomain: 'net.test', peers: [PEER, SELF], network: 'private' });
      expect(privateNode.seeds()).toEqual([PEER, SELF, { host: 'b.test', port: 8080 }]);
      privateNode.stop();
    });

    it.each<[Partial<OmegaConfig>, boolean, boolean]>([
      [{}, true, true],
      [{ peers: [PEER] }, true, false],
      [{ peers: [PEER], network: 'private' }, false, false],
    ])('with %j, requires a list at first: %s, and after a failed refresh: %s', async (config, before, after) => {
      txt = () => ({ kind: 'failed', reason: 'ETIMEOUT' });
      const made = omega({ omegaDomain: 'net.test', ...config });
      void made?.start();
      expect(made?.roots.isRequired()).toBe(before);
      await clock.run(0);
      expect(made?.roots.isRequired()).toBe(after);
      expect(log.messages('warn').some((text) => text.includes('trusts every node'))).toBe(before !== after);
      made?.stop();
    });

    it('has no seeds if the list is unavailable, and reports the last failure', async () => {
      txt = () => ({ kind: 'failed', reason: 'ETIMEOUT' });
      const made = await started({ omegaDomain: 'net.test' });
      expect([made.seeds(), made.admitsJoiners()]).toEqual([[], false]);
      expect(made.status()).toMatchObject({
        state: 'none',
        last_refresh_unix_seconds: 0,
        last_failure: { source: 'dns net.test', code: 'DNS_FAILED' },
      });
      made.stop();
    });
  });
});

describe('refusal', () => {
  const PEER = { host: 'a.test', port: 1 };

  function omega(state: OmegaStatus['state']): { status: () => OmegaStatus } {
    const list = { version: 'omega-v1', expires_unix_seconds: 1_800_000_000, nodes: ['a.test:1'], key: 'K' };
    const failure = { last_failure: { source: 'dns net.test', code: 'DNS_FAILED' } } as const;
    const status = { state, root: false, trusted_keys: ['K'], last_refresh_unix_seconds: 0, ...failure };
    return { status: () => (state === 'none' ? status : { ...status, list }) };
  }

  describe('expiredListError', () => {
    it('stops a public node that has only an expired list, and explains why', () => {
      const refusal = expiredListError({ network: 'public', peers: [] }, omega('expired'));
      expect(refusal?.code).toBe('NO_ROOT_LIST');
      expect(refusal?.message).toContain('EXPIRED: the cached root list expired at 2027-01-15T08:00:00Z');
      expect(refusal?.message).toContain('(dns net.test: DNS_FAILED)');
    });

    it.each(['none', 'valid', 'grace'] as const)('lets a public node run if its list state is %s', (state) => {
      expect(expiredListError({ network: 'public', peers: [] }, omega(state))).toBeUndefined();
    });

    it('needs no list with explicit peers or on a private network', () => {
      expect(expiredListError({ network: 'public', peers: [PEER] }, omega('expired'))).toBeUndefined();
      expect(expiredListError({ network: 'private', peers: [] }, omega('expired'))).toBeUndefined();
    });
  });
});
