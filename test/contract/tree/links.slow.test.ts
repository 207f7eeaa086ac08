import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { HostPort } from '../../../src/basics/address.js';
import { MAX_FRAME_BYTES } from '../../../src/tree/messages/payloads.js';
import { CLOSE, type CloseCode, type DialOutcome, type Link } from '../../../src/tree/ports.js';
import { type LinkEvents, type LinksWorld, listenTo, simLinksWorld, wsWorld } from '../support/links-world.js';

const MIB = 1024 * 1024;

/** The simulation is only useful if its links behave like real ones, so both run the same tests. */
const WORLDS: readonly (readonly [string, () => Promise<LinksWorld>])[] = [
  ['real', () => wsWorld()],
  ['simulated', () => simLinksWorld()],
];

const bytes = (size: number, fill = 7): Uint8Array => new Uint8Array(size).fill(fill);

describe.each(WORLDS)('Link over %s connections', (_name, open) => {
  let world: LinksWorld;

  beforeEach(async () => {
    world = await open();
  });

  afterEach(() => world.close());

  const dial = (address: HostPort = world.address, timeoutMs = 5000, signal?: AbortSignal): Promise<DialOutcome> =>
    world.passing(world.dial(address, timeoutMs, signal));

  async function attached(): Promise<{ near: Link; far: Link; heardNear: LinkEvents; heardFar: LinkEvents }> {
    const outcome = await dial();
    if (outcome.kind !== 'open') throw new Error(`not open: ${outcome.kind}`);
    const heardNear = listenTo(outcome.link);
    const far = world.accepted.at(-1);
    if (far === undefined) throw new Error('no link was accepted');
    return { near: outcome.link, far, heardNear, heardFar: listenTo(far) };
  }

  describe('dialling', () => {
    it('negotiates CBOR on both ends', async () => {
      const { near, far } = await attached();
      expect([near.codec, far.codec]).toEqual(['cbor', 'cbor']);
      expect(near.remote).toBe(`${world.address.host}:${world.address.port}`);
    });

    it('is refused if nothing is listening', async () => {
      expect(await dial(world.deserted)).toEqual({ kind: 'refused' });
    });

    it('times out if the other end does not answer', async () => {
      const startedMs = world.nowMs();
      expect(await dial(world.mute, 200)).toEqual({ kind: 'timeout' });
      expect(world.nowMs() - startedMs).toBeGreaterThanOrEqual(199);
      expect(world.nowMs() - startedMs).toBeLessThan(4000);
    });

    it.each(['full', 'no links'] as const)('is rejected if the other end is set to: %s', async (reception) => {
      world.receive(reception);
      expect(await dial()).toEqual({ kind: 'rejected' });
      world.receive('accepts');
      expect((await dial()).kind).toBe('open');
    });

    it('can be aborted before it starts or while in progress', async () => {
      expect(await dial(world.address, 5000, AbortSignal.abort())).toEqual({ kind: 'aborted' });
      const abort = new AbortController();
      const dialling = world.dial(world.mute, 60_000, abort.signal);
      await world.wait(20);
      abort.abort();
      expect(await world.passing(dialling)).toEqual({ kind: 'aborted' });
    });

    it('leaves no open link at the other end if aborted', async () => {
      world.pause(true);
      const abort = new AbortController();
      const dialling = world.dial(world.address, 5000, abort.signal);
      abort.abort();
      expect(await world.passing(dialling)).toEqual({ kind: 'aborted' });
      world.pause(false);
      const told = world.accepted.map(listenTo);
      await world.until(() => told.every(({ closes }) => closes.length === 1));
    });

    it('opens a separate link for each concurrent dial', async () => {
      const outcomes = await world.passing(
        Promise.all(Array.from({ length: 20 }, () => world.dial(world.address, 5000))),
      );
      const links = outcomes.flatMap((outcome) => (outcome.kind === 'open' ? [outcome.link] : []));
      expect(links).toHaveLength(20);
      const heard = world.accepted.map(listenTo);
      for (const [i, link] of links.entries()) link.send(Uint8Array.of(i));
      await world.until(() => heard.every(({ messages }) => messages.length === 1));
      expect(new Set(heard.map(({ messages }) => messages[0]?.[0])).size).toBe(20);
    });
  });

  describe('messages', () => {
    it('arrive in order in both directions', async () => {
      const { near, far, heardNear, heardFar } = await attached();
      for (let i = 0; i < 200; i++) {
        near.send(Uint8Array.of(i, 1));
        far.send(Uint8Array.of(i, 2));
      }
      await world.until(() => heardNear.messages.length === 200 && heardFar.messages.length === 200);
      expect(heardFar.messages.map(([i, of]) => [i, of])).toEqual(Array.from({ length: 200 }, (_, i) => [i, 1]));
      expect(heardNear.messages.map(([i, of]) => [i, of])).toEqual(Array.from({ length: 200 }, (_, i) => [i, 2]));
    });

    it('reach the dialling end even if sent immediately after the accept', async () => {
      world.greet(bytes(10));
      const dialling = world
        .dial(world.address, 5000)
        .then((outcome) => outcome.kind === 'open' && listenTo(outcome.link));
      const told = await world.passing(dialling);
      await world.until(() => told !== false && told.messages.length === 1);
    });

    it('of 10 MiB arrive intact and in order', async () => {
      const { near, far, heardNear, heardFar } = await attached();
      near.send(bytes(1));
      near.send(bytes(10 * MIB, 3));
      near.send(bytes(2, 4));
      far.send(bytes(10 * MIB, 5));
      await world.until(() => heardFar.messages.length === 3 && heardNear.messages.length === 1);
      expect(heardFar.messages.map(({ length }) => length)).toEqual([1, 10 * MIB, 2]);
      expect(Buffer.compare(heardFar.messages[1] as Uint8Array, bytes(10 * MIB, 3))).toBe(0);
      expect(Buffer.compare(heardNear.messages[0] as Uint8Array, bytes(10 * MIB, 5))).toBe(0);
    });

    it('do not share their buffer', async () => {
      const { near, heardFar } = await attached();
      for (let i = 0; i < 3; i++) near.send(bytes(1000, i));
      await world.until(() => heardFar.messages.length === 3);
      for (const message of heardFar.messages) expect((message as Uint8Array).buffer.byteLength).toBe(1000);
    });

    it('can be empty', async () => {
      const { near, heardFar } = await attached();
      near.send(new Uint8Array(0));
      await world.until(() => heardFar.messages.length === 1);
      expect(heardFar.messages[0]).toHaveLength(0);
    });

    it('of the wrong frame type close the link', async () => {
      const { near, heardNear, heardFar } = await attached();
      near.send('text on a link for bytes');
      near.send(bytes(3));
      await world.until(() => heardNear.closes.length === 1 && heardFar.closes.length === 1);
      expect([heardNear.closes, heardFar.closes]).toEqual([[CLOSE.policy], [CLOSE.policy]]);
      expect(heardFar.messages).toEqual([]);
    });

    it('over the size limit close the link', async () => {
      const { near, heardNear, heardFar } = await attached();
      near.send(bytes(1));
      near.send(bytes(MAX_FRAME_BYTES + 1));
      await world.until(() => heardNear.closes.length === 1 && heardFar.closes.length === 1);
      expect(heardFar.messages).toHaveLength(1);
      expect(heardFar.closes).toEqual([1006]);
    });
  });

  describe('liveness', () => {
    it('a PING is answered, and both PING and PONG count as received bytes', async () => {
      const { near, far, heardNear } = await attached();
      const before = [near.bytesReceived, far.bytesReceived];
      near.ping();
      await world.until(() => heardNear.pongs === 1);
      expect(near.bytesReceived).toBeGreaterThan(before[0] ?? 0);
      expect(far.bytesReceived).toBeGreaterThan(before[1] ?? 0);
    });

    it('every PING is answered, even if thousands of PONGs wait behind a large message', async () => {
      const { near, far, heardNear, heardFar } = await attached();
      far.send(bytes(10_000_000));
      for (let i = 0; i < 3000; i++) near.ping();
      await world.until(() => heardNear.pongs === 3000 || heardNear.closes.length > 0);
      expect([heardNear.pongs, heardNear.closes, heardFar.closes]).toEqual([3000, [], []]);
    });

    it('a PING is not answered while the other end is not reading', async () => {
      const { near, heardNear } = await attached();
      world.pause(true);
      near.ping();
      await world.wait(50);
      expect(heardNear.pongs).toBe(0);
      world.pause(false);
      await world.until(() => heardNear.pongs === 1);
    });

    it('bytesQueued grows while the other end is not reading, and drains when it resumes', async () => {
      const { near, heardFar } = await attached();
      near.send(bytes(1));
      await world.until(() => heardFar.messages.length === 1);
      expect(near.bytesQueued).toBe(0);
      world.pause(true);
      for (let i = 0; i < 32; i++) near.send(bytes(MIB));
      await world.wait(200);
      expect(near.bytesQueued).toBeGreaterThan(8 * MIB);
      world.pause(false);
      await world.until(() => heardFar.messages.length === 33);
      expect(near.bytesQueued).toBe(0);
    });

    it('bytesReceived counts partially received messages', async () => {
      const { near, far, heardFar } = await attached();
      near.send(bytes(1));
      await world.until(() => heardFar.messages.length === 1);
      const before = far.bytesReceived;
      let partly = false;
      near.send(bytes(20 * MIB));
      await world.until(() => {
        partly ||= heardFar.messages.length === 1 && far.bytesReceived > before;
        return heardFar.messages.length === 2;
      });
      expect(far.bytesReceived - before).toBeGreaterThanOrEqual(20 * MIB);
      expect(partly).toBe(true);
    });
  });

  describe('closing', () => {
    it.each(Object.values(CLOSE))('both ends see a close by the dialling end: %i', async (code: CloseCode) => {
      const { near, heardNear, heardFar } = await attached();
      near.close(code, 'because');
      await world.until(() => heardNear.closes.length === 1 && heardFar.closes.length === 1);
      expect([heardNear.closes, heardFar.closes]).toEqual([[code], [code]]);
    });

    it('both ends see a close by the accepting end', async () => {
      const { far, heardNear, heardFar } = await attached();
      far.close(CLOSE.tryAgainLater, 'ü'.repeat(200));
      await world.until(() => heardNear.closes.length === 1 && heardFar.closes.length === 1);
      expect([heardNear.closes, heardFar.closes]).toEqual([[CLOSE.tryAgainLater], [CLOSE.tryAgainLater]]);
    });

    it('a simultaneous close closes both ends', async () => {
      const { near, far, heardNear, heardFar } = await attached();
      near.close(CLOSE.normal, '');
      far.close(CLOSE.goingAway, '');
      await world.until(() => heardNear.closes.length === 1 && heardFar.closes.length === 1);
      expect([heardNear.closes, heardFar.closes]).toEqual([[CLOSE.goingAway], [CLOSE.normal]]);
    });

    it('messages sent before a close arrive first', async () => {
      const { near, heardFar } = await attached();
      near.send(bytes(1));
      near.send(bytes(4 * MIB));
      near.send(bytes(2));
      near.close(CLOSE.normal, 'done');
      await world.until(() => heardFar.closes.length === 1);
      expect(heardFar.messages.map(({ length }) => length)).toEqual([1, 4 * MIB, 2]);
      expect(heardFar.closes).toEqual([CLOSE.normal]);
    });

    it('messages queued by the other end still arrive after a close', async () => {
      const { near, far, heardNear } = await attached();
      far.send(bytes(3));
      near.close(CLOSE.normal, '');
      await world.until(() => heardNear.closes.length === 1);
      expect(heardNear.messages).toHaveLength(1);
    });

    it('a close is forced after one second if the other end is not reading', async () => {
      const { near, heardNear } = await attached();
      world.pause(true);
      const startedMs = world.nowMs();
      near.close(CLOSE.normal, '');
      await world.until(() => heardNear.closes.length === 1);
      expect(heardNear.closes).toEqual([1006]);
      expect(world.nowMs() - startedMs).toBeGreaterThanOrEqual(990);
      expect(world.nowMs() - startedMs).toBeLessThan(20_000);
    });

    it('a closing link sends nothing more, and all its methods remain safe to call', async () => {
      const { near, far, heardNear, heardFar } = await attached();
      near.close(CLOSE.normal, 'first');
      near.close(CLOSE.policy, 'second');
      near.send(bytes(1));
      near.ping();
      await world.until(() => heardNear.closes.length === 1 && heardFar.closes.length === 1);
      for (const link of [near, far]) {
        link.send(bytes(1));
        link.ping();
        link.close(CLOSE.policy, 'late');
        link.terminate();
      }
      await world.wait(20);
      expect([heardNear.closes, heardFar.closes, heardFar.messages]).toEqual([[CLOSE.normal], [CLOSE.normal], []]);
      expect(near.bytesQueued).toBe(0);
    });

    it('terminate() closes the link asynchronously, and both ends see it', async () => {
      const { near, far, heardNear, heardFar } = await attached();
      far.send(bytes(1));
      near.terminate();
      expect(heardNear.closes).toEqual([]);
      await world.until(() => heardNear.closes.length === 1 && heardFar.closes.length === 1);
      expect([heardNear.closes, heardFar.closes]).toEqual([[1006], [1006]]);
      expect(heardNear.messages).toEqual([]);
      near.terminate();
      await world.wait(20);
      expect(heardNear.closes).toHaveLength(1);
    });

    it('no more messages are delivered after a handler terminates the link', async () => {
      const { near, far, heardFar, heardNear } = await attached();
      far.onMessage = (data) => {
        heardFar.messages.push(data);
        far.terminate();
      };
      for (let i = 0; i < 10; i++) near.send(bytes(1));
      await world.until(() => heardFar.closes.length === 1 && heardNear.closes.length === 1);
      expect(heardFar.messages).toHaveLength(1);
    });

    it('the link closes if the other end dies', async () => {
      const { near, heardNear } = await attached();
      await world.kill();
      await world.until(() => heardNear.closes.length === 1);
      expect(heardNear.closes).toEqual([1006]);
      near.send(bytes(1));
      near.ping();
      expect(await dial()).toEqual({ kind: 'refused' });
    });
  });
});
