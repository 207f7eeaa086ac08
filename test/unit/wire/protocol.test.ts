import { describe, expect, it } from 'vitest';
import { MemberTable } from '../../../src/gossip/peers/member-table.js';
import { selfInfo } from '../../../src/gossip/peers/self.js';
import { FieldReader, type JsonObject } from '../../../src/wire/fields.js';
import type { NodeInfo } from '../../../src/wire/message.js';
import { nodeInfoJson, readNodeInfo } from '../../../src/wire/node-info.js';
import { isTooOld, PREVIOUS_PROTOCOL, PROTOCOL, protocolOf } from '../../../src/wire/protocol.js';
import { SELF } from '../../support/cluster-bench.js';
import { ReadableMetrics, RecordingLog } from '../../support/ports.js';
import { VirtualClock } from '../../support/virtual-clock.js';

/** Reads a description with the given fields in `x`, or without `x`. */
function described(x?: JsonObject): NodeInfo {
  const json = { id: 'a', address: 'a.test', port: 9090, http_port: 8080, enclave: 'default' };
  const fields = new FieldReader({ ...json, x: x && { incarnation: 1, instance: 'first', ...x } });
  const info = readNodeInfo(fields);
  expect(fields.wrongField).toBeUndefined();
  return info;
}

it.each([
  [0, false],
  [1, true],
  [PREVIOUS_PROTOCOL - 1, true],
  [PREVIOUS_PROTOCOL, false],
  [PROTOCOL, false],
  [PROTOCOL + 1, false],
])('whether version %i is too old: %s', (protocol, expected) => {
  expect(isTooOld(protocol)).toBe(expected);
});

describe('the version in a description', () => {
  it('is 0 for an upstream node', () => {
    expect(protocolOf(described().extension)).toBe(0);
  });

  it.each<JsonObject>([{}, { protocol: 0 }])('is too old if the extension has %j', (x) => {
    expect(isTooOld(protocolOf(described(x).extension))).toBe(true);
  });

  it('is sent', () => {
    expect(nodeInfoJson(selfInfo(SELF)).x).toMatchObject({ protocol: PROTOCOL });
  });

  it.each([PREVIOUS_PROTOCOL, PROTOCOL, PROTOCOL + 1])('is read and forwarded unchanged if it is %i', (protocol) => {
    const info = described({ protocol });
    expect(protocolOf(info.extension)).toBe(protocol);
    expect(nodeInfoJson(info).x).toEqual({ incarnation: 1, instance: 'first', protocol });
  });
});

describe("a member's version", () => {
  const current = { protocol: PROTOCOL };
  const previous = { protocol: PREVIOUS_PROTOCOL };
  const restarted = { incarnation: 2, instance: 'second' };

  it.each<[string, JsonObject, JsonObject | undefined, 'direct' | 'hearsay', number]>([
    ['survives a report from an upstream node', current, undefined, 'hearsay', PROTOCOL],
    ['rises after an upgrade', previous, { ...restarted, ...current }, 'direct', PROTOCOL],
    ["is at most this node's version", current, { ...restarted, protocol: PROTOCOL + 1 }, 'direct', PROTOCOL],
    ['falls after a downgrade', current, { ...restarted, ...previous }, 'direct', PREVIOUS_PROTOCOL],
    ['is 0 once an upstream node has replaced the process', current, undefined, 'direct', 0],
  ])('%s', (_, first, second, evidence, protocol) => {
    const ports = { clock: new VirtualClock(), log: new RecordingLog(), metrics: new ReadableMetrics() };
    const table = new MemberTable(ports, SELF);
    table.learn(described(first), 'hearsay');
    table.learn(described(second), evidence);
    expect(table.get('a')?.protocol).toBe(protocol);
  });
});
