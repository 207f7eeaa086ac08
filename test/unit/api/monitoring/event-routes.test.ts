import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { describe, expect, test } from 'vitest';
import { EventStream, MAX_BACKLOG_BYTES } from '../../../../src/api/data/event-streams.js';
import { eventQuery } from '../../../../src/api/monitoring/event-routes.js';

describe('event query', () => {
  function asked(query: string, lastEventId?: string) {
    const req = new IncomingMessage(new Socket());
    if (lastEventId !== undefined) req.headers['last-event-id'] = lastEventId;
    return eventQuery(req, query);
  }

  describe('eventQuery', () => {
    test.each([
      ['', undefined, undefined, undefined],
      ['kinds=joined,left&kinds=moved', undefined, ['joined', 'left', 'moved'], undefined],
      ['kinds=', undefined, undefined, undefined],
      ['kinds=joined,', undefined, ['joined'], undefined],
      ['kinds=joined%2Cleft', undefined, ['joined', 'left'], undefined],
      ['since=7', undefined, undefined, 7],
      ['since=0', undefined, undefined, 0],
      // A browser reconnects with its original URL, so the header must win.
      ['since=7', '9', undefined, 9],
    ])('parses %j with Last-Event-ID %j', (query, lastEventId, kinds, since) => {
      expect(asked(query, lastEventId)).toEqual({ ok: true, value: { kinds: kinds && new Set(kinds), since } });
    });

    test.each([
      [
        'kinds=joined,toString',
        undefined,
        'unknown kind "toString"; allowed: joined, returned, suspect, cleared, evicted, left,',
      ],
      ['since=', undefined, 'Invalid since'],
      ['since=-1', undefined, 'Invalid since "-1"'],
      ['since=1e3', undefined, 'Invalid since'],
      ['since=9999999999999999', undefined, 'Invalid since'],
      ['since=7', 'x', 'Invalid Last-Event-ID'],
    ])('rejects %j with Last-Event-ID %j', (query, lastEventId, fault) => {
      const answer = asked(query, lastEventId);
      expect(answer.ok ? '' : answer.detail).toContain(fault);
    });
  });
});

describe('event stream', () => {
  const NO_BUDGET = { write: (res, bytes) => res.write(bytes) };

  /** A response without a connection, so nothing written to it is ever read. */
  function unread(): ServerResponse {
    const res = new ServerResponse(new IncomingMessage(new Socket()));
    res.writeHead(200);
    return res;
  }

  describe('EventStream', () => {
    test('disconnects a stalled reader at the backlog limit, and only once', () => {
      const res = unread();
      let slow = 0;
      const stream = new EventStream(res, NO_BUDGET, Buffer.alloc(3 * MAX_BACKLOG_BYTES), () => slow++);
      const event = Buffer.alloc(MAX_BACKLOG_BYTES / 4);
      for (let i = 0; i < 3; i++) stream.write(event);
      expect([res.destroyed, slow]).toEqual([false, 0]);
      for (let i = 0; i < 100; i++) stream.write(event);
      expect([res.destroyed, slow]).toEqual([true, 1]);
      expect(res.writableLength).toBeLessThan(5 * MAX_BACKLOG_BYTES);
    });

    test('also disconnects a stalled reader after several heartbeats, even with few events', () => {
      const res = unread();
      let slow = 0;
      const stream = new EventStream(res, NO_BUDGET, Buffer.from('opening'), () => slow++);
      for (let beat = 0; beat < 3; beat++) stream.heartbeat();
      expect(slow).toBe(0);
      for (let beat = 0; beat < 10; beat++) stream.heartbeat();
      expect([res.destroyed, slow]).toEqual([true, 1]);
    });

    test('closes without waiting for a slow reader', () => {
      const res = unread();
      new EventStream(res, NO_BUDGET, Buffer.from('opening'), () => undefined).end();
      expect(res.destroyed).toBe(true);
    });
  });
});
