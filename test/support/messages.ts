import fc from 'fast-check';
import { normaliseHost } from '../../src/basics/address.js';
import {
  MAX_GROUP_BYTES,
  MAX_GROUP_SIZE,
  MAX_INSTANCE_BYTES,
  MAX_KEY_BYTES,
  MAX_MESSAGE_ID_BYTES,
  MAX_PROBE_TIMEOUT_MS,
  MAX_TIMESTAMP_MS,
  MAX_TIMESTAMP_S,
  MAX_UPDATES,
  MAX_WIRE_TTL_S,
} from '../../src/basics/limits.js';
import { fitsUtf8, isName } from '../../src/basics/text.js';
import type {
  ClusterIdentity,
  HeldSlot,
  MembershipUpdate,
  Message,
  NodeExtension,
  NodeInfo,
  Tombstone,
} from '../../src/wire/message.js';
import { PREVIOUS_PROTOCOL, PROTOCOL } from '../../src/wire/protocol.js';
import type { RootListStamp } from '../../src/wire/root-list-stamp.js';
import { witnesses } from './vote-messages.js';

/** Generators of valid message parts, for property tests. */
const text = (maxBytes: number): fc.Arbitrary<string> =>
  fc
    .oneof(fc.string({ minLength: 1, maxLength: 40 }), fc.string({ unit: 'binary', minLength: 1, maxLength: 40 }))
    .filter((s) => fitsUtf8(s, maxBytes));

export const names: fc.Arbitrary<string> = text(256).filter((s) => isName(s));
const keys: fc.Arbitrary<string> = text(MAX_KEY_BYTES);
const messageIds: fc.Arbitrary<string> = text(MAX_MESSAGE_ID_BYTES);
export const ports: fc.Arbitrary<number> = fc.integer({ min: 1, max: 65_535 });
const timestamps: fc.Arbitrary<number> = fc.integer({ min: 0, max: MAX_TIMESTAMP_S });

export const hosts: fc.Arbitrary<string> = fc
  .oneof(fc.domain(), fc.ipV4(), fc.ipV6())
  .map((host) => normaliseHost(host))
  .filter((host) => host !== undefined);

const instances = text(MAX_INSTANCE_BYTES).filter((s) => isName(s));

const identities: fc.Arbitrary<ClusterIdentity> = fc.record({
  id: fc.oneof(fc.constant(''), instances),
  epoch: fc.oneof(fc.constant(0), fc.maxSafeNat()),
});

const protocols = fc.integer({ min: PREVIOUS_PROTOCOL, max: PROTOCOL + 2 });

export const extensions: fc.Arbitrary<NodeExtension> = fc.record(
  { incarnation: fc.maxSafeNat(), instance: instances, protocol: protocols, cluster: names, identity: identities },
  { requiredKeys: ['incarnation', 'instance', 'protocol'] },
);

const groups = text(MAX_GROUP_BYTES).filter((s) => isName(s));
const slots = fc.integer({ min: 1, max: MAX_GROUP_SIZE });

const heldSlots: fc.Arbitrary<HeldSlot> = fc
  .record({ group: groups, size: slots, slot: slots, since: fc.integer({ min: 0, max: MAX_TIMESTAMP_MS }) })
  .filter(({ slot, size }) => slot <= size);

/** Extensions with the extra fields that a node announces about itself. */
const ownExtensions: fc.Arbitrary<NodeExtension> = fc
  .tuple(
    extensions,
    fc.boolean(),
    fc.option(heldSlots, { nil: undefined }),
    fc.option(fc.integer({ min: 1, max: MAX_WIRE_TTL_S })),
  )
  .map(([extension, returning, heldSlot, maxTtlSeconds]) => ({
    ...extension,
    ...(returning && { returning }),
    ...(heldSlot && { heldSlot }),
    ...(maxTtlSeconds !== null && { maxTtlSeconds }),
  }));

export const nodeInfos: fc.Arbitrary<NodeInfo> = fc.record(
  {
    id: names,
    address: hosts,
    port: fc.integer({ min: 0, max: 65_535 }),
    httpPort: ports,
    enclave: names,
    extension: ownExtensions,
  },
  { requiredKeys: ['id', 'address', 'port', 'httpPort', 'enclave'] },
);

/** One number per bucket. The bucket count is a power of two. */
export const viewDigests: fc.Arbitrary<readonly number[]> = fc
  .integer({ min: 0, max: 7 })
  .chain((exponent) => fc.array(fc.nat(2 ** 32 - 1), { minLength: 2 ** exponent, maxLength: 2 ** exponent }));

const subject = { id: names, incarnation: fc.maxSafeNat() };
const wallTimes = fc.integer({ min: 0, max: MAX_TIMESTAMP_MS });

const tombstones: fc.Arbitrary<Tombstone> = fc.record(
  { ...subject, instance: instances, removedAtMs: wallTimes, expiresAtMs: wallTimes, leftMs: wallTimes, by: names },
  { requiredKeys: ['id', 'incarnation', 'removedAtMs', 'expiresAtMs', 'leftMs', 'by'] },
);

export const membershipUpdates: fc.Arbitrary<MembershipUpdate> = fc.oneof(
  fc.record({ kind: fc.constant('alive' as const), info: nodeInfos }),
  fc.record({
    kind: fc.constantFrom('suspect' as const, 'dead' as const),
    ...subject,
    by: names,
    silentMs: fc.maxSafeNat(),
  }),
  fc.record({ kind: fc.constant('heard' as const), ...subject, silentMs: fc.maxSafeNat() }),
  fc.record({ kind: fc.constant('left' as const), ...subject }),
  fc.record({ kind: fc.constantFrom('removed' as const, 'restored' as const), tombstone: tombstones }),
);

const updates = fc.array(membershipUpdates, { minLength: 1, maxLength: 6 });

const base = { from: names, timestampS: timestamps };
const optionalId = fc.oneof(fc.constant(''), messageIds);
const optionalName = fc.oneof(fc.constant(''), names);
const probe = { ...base, messageId: optionalId, to: optionalName, nodeInfo: nodeInfos };
export const rootListStamps: fc.Arbitrary<RootListStamp> = fc.record({
  expiresS: fc.maxSafeNat(),
  hash: fc.nat(2 ** 32 - 1),
});
const probeKeys = { requiredKeys: ['type', 'from', 'timestampS', 'messageId', 'to'] as const };

const puts = fc.record(
  {
    type: fc.constant('PUT' as const),
    ...base,
    messageId: messageIds,
    key: keys,
    data: fc.uint8Array({ maxLength: 300 }),
    ttlSeconds: fc.integer({ min: 0, max: MAX_WIRE_TTL_S }),
    enclave: names,
    cluster: names,
    wantsReply: fc.constant(true as const),
  },
  { requiredKeys: ['type', 'from', 'timestampS', 'messageId', 'key', 'data', 'ttlSeconds'] },
);

export const messages: fc.Arbitrary<Message> = fc.oneof(
  puts,
  fc.record(
    {
      type: fc.constant('PUTS' as const),
      ...base,
      messageId: optionalId,
      puts: fc.array(puts, { maxLength: 4 }),
      sentMs: wallTimes,
      part: fc.record({ from: names, until: names }),
      wantsReply: fc.constant(true as const),
    },
    { requiredKeys: ['type', 'from', 'timestampS', 'messageId', 'puts', 'sentMs', 'wantsReply'] },
  ),
  fc.record(
    {
      type: fc.constant('ACK' as const),
      ...base,
      messageId: messageIds,
      to: optionalName,
      key: fc.oneof(fc.constant(''), keys),
      lacking: fc.array(fc.nat(100), { maxLength: 5 }),
      overtaken: fc.array(fc.nat(100), { maxLength: 5 }),
      clusterMs: fc.nat(),
      witness: witnesses,
    },
    { requiredKeys: ['type', 'from', 'timestampS', 'messageId', 'to', 'key'] },
  ),
  fc.record(
    {
      type: fc.constant('PING' as const),
      ...probe,
      wantsReply: fc.constant(true as const),
      accused: fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }),
      dialed: fc.record({
        host: fc.constantFrom('a.test', '10.0.0.1', '::1'),
        port: fc.integer({ min: 1, max: 65_535 }),
      }),
      updates,
    },
    { requiredKeys: [...probeKeys.requiredKeys] },
  ),
  fc.record(
    {
      type: fc.constant('PONG' as const),
      ...probe,
      known: extensions,
      knownIsGone: fc.constant(true as const),
      rootList: rootListStamps,
      updates,
    },
    { requiredKeys: [...probeKeys.requiredKeys] },
  ),
  fc.record(
    {
      type: fc.constant('SYNC' as const),
      ...base,
      messageId: optionalId,
      nodeInfo: nodeInfos,
      wantsReply: fc.constant(true as const),
      digest: viewDigests,
      tasks: fc.nat(2 ** 32 - 1),
      updates,
    },
    { requiredKeys: ['type', 'from', 'timestampS', 'messageId', 'nodeInfo'] },
  ),
  fc.record({
    type: fc.constant('LEAVE' as const),
    ...base,
    messageId: optionalId,
    incarnation: fc.maxSafeNat(),
  }),
  fc.record(
    {
      type: fc.constant('NEWS' as const),
      ...base,
      messageId: optionalId,
      updates: fc.array(membershipUpdates, { maxLength: MAX_UPDATES, size: 'small' }),
      signedRootList: fc.string(),
    },
    { requiredKeys: ['type', 'from', 'timestampS', 'messageId', 'updates'] },
  ),
  fc.record(
    {
      type: fc.constant('PINGREQ' as const),
      ...base,
      messageId: optionalId,
      to: names,
      timeoutMs: fc.nat(MAX_PROBE_TIMEOUT_MS),
      updates,
    },
    { requiredKeys: ['type', 'from', 'timestampS', 'messageId', 'to', 'timeoutMs'] },
  ),
  fc.record({
    type: fc.constant('PINGACK' as const),
    ...base,
    messageId: optionalId,
    to: optionalName,
    acked: fc.boolean(),
  }),
  fc.record({ type: fc.constant('CONSENT' as const), ...base, messageId: optionalId, group: groups, slot: slots }),
);
