import { PROTOCOL } from '../../../src/wire/protocol.js';
import { type HostileInput, requestBytes } from './input.js';

const MESSAGE = '/v1/gossip/message';
const MAX = Number.MAX_SAFE_INTEGER;
const nowMs = Date.now();

const info = {
  id: 'rumoured',
  address: '127.0.0.1',
  port: 9090,
  http_port: 1,
  enclave: 'default',
  x: { incarnation: 1, instance: 'i', protocol: PROTOCOL },
};

type NewsFields = Readonly<Record<string, unknown>>;

const post = (name: string, fields: NewsFields, expect: number): HostileInput => ({
  name,
  bytes: requestBytes('POST', MESSAGE, JSON.stringify({ from: 'peer', ...fields }), ['Content-Type: application/json']),
  expect,
});

const show = (value: unknown): string => (JSON.stringify(value) ?? 'omitted').slice(0, 80);

/** Wraps the same membership updates in every message type that can carry them. */
const carried = (news: unknown, expect: number): HostileInput[] => [
  post(`NEWS with news ${show(news)}`, { type: 'NEWS', x: { news } }, expect),
  post(`PING with news ${show(news)}`, { type: 'PING', x: { news } }, expect),
  post(`PONG with news ${show(news)}`, { type: 'PONG', x: { news } }, expect),
  post(`SYNC with news ${show(news)}`, { type: 'SYNC', node_info: { ...info, id: 'peer' }, x: { news } }, expect),
];

/** Builds each kind of membership update about `id`, with extreme values for `inc` and `silent`. */
const against = (id: string): readonly NewsFields[] => [
  { k: 'suspect', id, inc: MAX, by: 'peer', silent: MAX },
  { k: 'dead', id, inc: MAX, by: 'peer', silent: MAX },
  { k: 'dead', id, inc: 0, by: 'another', silent: 0 },
  { k: 'heard', id, inc: MAX, silent: 0 },
  { k: 'left', id, inc: MAX },
  { k: 'alive', n: { ...info, id, x: { incarnation: MAX, instance: 'i', protocol: PROTOCOL } } },
];

const manyDead = Array.from({ length: 600 }, (_, n) => ({ k: 'dead', id: `d${n}`, inc: 1, by: `b${n}`, silent: 1 }));
const manyRemoved = Array.from({ length: 64 }, (_, n) => ({
  k: 'removed',
  id: `r${n}`,
  inc: MAX,
  at: 0,
  until: nowMs + 1000,
  left: 1000,
  by: 'peer',
}));

const NEWS: readonly HostileInput[] = [
  ...[1, 'x', true, {}, { 0: {} }].flatMap((news) => carried(news, 400)),
  ...[null, [], [null], [[]], [[[]]], [1, 'x', true], [{}], [{ k: 'rumour' }], [{ k: '__proto__' }]].flatMap((news) =>
    carried(news, 200),
  ),
  ...['under-attack', 'nobody', '__proto__', 'constructor'].flatMap((id) => carried(against(id), 200)),
  ...carried([{ k: 'suspect', id: 'i'.repeat(257), inc: 1, by: 'b', silent: 1 }], 200),
  ...carried([{ k: 'dead', id: 'n', inc: -1, by: 'b', silent: 1e300 }], 200),
  ...carried(
    [
      {
        k: 'removed',
        id: 'nobody',
        inc: 1,
        at: nowMs,
        until: 253_402_300_799_999,
        left: 253_402_300_799_999,
        by: 'peer',
      },
    ],
    200,
  ),
  ...carried([{ k: 'removed', id: 'nobody', inc: 1, at: MAX, until: 0, left: 0, by: 'peer' }], 200),
  ...carried(
    [{ k: 'removed', id: 'under-attack', inc: 1, at: nowMs, until: nowMs + 60_000, left: 60_000, by: 'peer' }],
    200,
  ),
  ...carried([{ k: 'alive', n: { ...info, address: '127.0.0.1', http_port: 1 } }], 200),
  ...carried(manyDead, 200),
  ...carried(manyRemoved, 200),
  ...carried(Array(10_000).fill(0), 400),
  ...[undefined, null, 1, 'x', []].map((x) => post(`NEWS with x ${show(x)}`, { type: 'NEWS', x }, 400)),
  ...[-1, 1.5, '1', {}, 1e300].map((accused) =>
    post(`PING with accused ${show(accused)}`, { type: 'PING', x: { accused } }, 400),
  ),
  ...[0, 1, MAX].map((accused) => post(`PING with accused ${accused}`, { type: 'PING', x: { accused } }, 200)),
];

const request = (fields: NewsFields, extension: NewsFields, expect: number): HostileInput =>
  post(
    `PINGREQ with ${show({ ...fields, ...extension })}`,
    { type: 'PINGREQ', message_id: 'q', to: 'rumoured', ...fields, x: { timeout_ms: 500, ...extension } },
    expect,
  );

const INDIRECT_PROBES: readonly HostileInput[] = [
  ...[undefined, null, '', 1, [], {}, 'i'.repeat(257)].map((to) => request({ to }, {}, 400)),
  ...[undefined, null, 1, 'x', []].map((x) => post(`PINGREQ with x ${show(x)}`, { type: 'PINGREQ', to: 'n', x }, 400)),
  ...[undefined, null, -1, 1.5, '500', 5001, 1e300].map((timeout) => request({}, { timeout_ms: timeout }, 400)),
  request({}, { news: {} }, 400),
  ...[0, 5000].map((timeout) => request({}, { timeout_ms: timeout }, 200)),
  request({ to: 'somebody-else' }, {}, 200),
  request({ to: 'under-attack' }, { node: { ...info, id: 'under-attack' } }, 200),
  request({ to: 'peer' }, { node: { ...info, id: 'peer' } }, 200),
  ...['127.0.0.1', '0.0.0.0', '[::1]'].map((address) => request({}, { node: { ...info, address } }, 200)),
  ...[undefined, null, 1, []].map((x) => post(`PINGACK with x ${show(x)}`, { type: 'PINGACK', x }, 400)),
  ...[1, 'yes', {}].map((acked) => post(`PINGACK with acked ${show(acked)}`, { type: 'PINGACK', x: { acked } }, 400)),
  ...[true, false].map((acked) =>
    post(`unsolicited PINGACK with acked ${acked}`, { type: 'PINGACK', message_id: 'none', x: { acked } }, 200),
  ),
];

/** Malformed and malicious membership updates and indirect probes. */
export const NEWS_INPUTS: readonly HostileInput[] = [...NEWS, ...INDIRECT_PROBES];
