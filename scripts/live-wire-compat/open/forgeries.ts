// The false messages of the open network's checks. All are well-formed, and name no address outside the check.
import type { JsonObject } from '../wire/message.js';
import { encodeStep, type WireVersion } from '../wire/replica.js';
import { type Cast, DAY_S, type Forge, type ListRow, type Root } from './open-network.js';
import {
  type Described,
  gossip,
  joinRequest,
  newInstance,
  type PeerRequest,
  replica,
  withExtension,
} from './volunteer.js';

const DAY_MS = DAY_S * 1000;
const SHORT_TTL_S = 600;
const FORGED = 'forged';

export function tomorrowMs(): number {
  return Date.now() + DAY_MS;
}

/** Describes a later process of the node. */
export function successorOf(info: Described): Described {
  return withExtension(info, { incarnation: tomorrowMs(), instance: newInstance() });
}

/** A later process with the root's id, at the volunteer's address. */
export function withRootsId(root: Described, { http_port }: Described): Described {
  return { ...successorOf(root), http_port };
}

/** A later process with a new id, at the root's address. */
export function atRootsAddress(root: Described): Described {
  return { ...successorOf(root), id: `heir-of-${root.id}` };
}

/** The messages in which a node describes itself. */
export function introductions(info: Described, fields: JsonObject = {}): readonly PeerRequest[] {
  return ['PING', 'PONG', 'SYNC'].map((type) => gossip(type, info, { node_info: info, x: { reply: true }, ...fields }));
}

/** The updates in each kind of message that has them, except LEAVE. */
function carriersOf(news: readonly JsonObject[], { sender, victim }: Cast): readonly PeerRequest[] {
  return [
    gossip('NEWS', sender, { x: { news } }),
    gossip('PINGREQ', sender, { to: victim.id, x: { timeout_ms: 500, news } }),
    ...introductions(sender, { x: { reply: true, news } }),
  ];
}

export function rumoursAbout(root: Described, { sender, volunteer }: Pick<Cast, 'sender' | 'volunteer'>): JsonObject[] {
  const subject = { id: root.id, inc: root.x.incarnation };
  return [
    ...['suspect', 'dead'].map((k) => ({ k, ...subject, by: sender.id, silent: DAY_MS })),
    { k: 'heard', ...subject, silent: 0 },
    { k: 'left', id: root.id, inc: tomorrowMs() },
    { k: 'alive', n: withRootsId(root, volunteer) },
    { k: 'alive', n: atRootsAddress(root) },
  ];
}

export function removalOf({ id, x }: Described, by: Described, k: 'removed' | 'restored' = 'removed'): JsonObject {
  return {
    k,
    id,
    inc: x.incarnation,
    instance: x.instance,
    at: Date.now(),
    until: tomorrowMs(),
    left: DAY_MS,
    by: by.id,
  };
}

function operationOn(root: Described, by: Described, kind: string): JsonObject {
  const times = { at: Date.now(), changed: Date.now(), age: 0 };
  return {
    k: 'task',
    id: `${kind}-${newInstance()}`,
    do: kind,
    to: root.id,
    by: by.id,
    state: 'running',
    rev: 1,
    ...times,
    steps: [],
  };
}

export const rumours: Forge = (cast) => [
  ...carriersOf(rumoursAbout(cast.victim, cast), cast),
  gossip('SYNC', cast.sender, { node_info: withRootsId(cast.victim, cast.volunteer) }),
];

/** Every receiver gets the same removal. Roots that have removed each other would undo it, and hide the harm. */
export const removals: Forge = (cast) => {
  const { info } = cast.roots.at(-1) as Root;
  return carriersOf([removalOf(atRootsAddress(info), cast.sender, 'restored'), removalOf(info, cast.sender)], cast);
};

export const operations: Forge = (cast) =>
  carriersOf(
    ['remove', 'drain', 'move'].map((kind) => operationOn(cast.victim, cast.sender, kind)),
    cast,
  );

export const goodbyes: Forge = ({ sender, victim }) => {
  const news = [{ k: 'left', id: victim.id, inc: tomorrowMs() }, removalOf(victim, sender)];
  return [gossip('LEAVE', sender, { x: { incarnation: sender.x.incarnation, news } })];
};

export const moves: Forge = ({ sender, receiver, victim }) => {
  const move = `move-${sender.x.instance.slice(0, 12)}`;
  const ask = (name: string, source: Described): PeerRequest =>
    gossip('MOVE', sender, { x: { ask: name, move, source: source.id } });
  return [
    gossip('CONSENT', sender, { x: { group: 'roots', place: 1 } }),
    ask('give-seat', receiver),
    ask('cut-over', receiver),
    ask('begin', victim),
    ask('cancel', victim),
  ];
};

/** Control messages that are dated tomorrow. The ACK claims to be a root's vote. */
export const earlyMessages: Forge = ({ sender, receiver, victim, list: [era, number] }) => {
  const timestamp = Math.floor(tomorrowMs() / 1000);
  const witness = [victim.x.instance, era, number + 1];
  return [
    ...introductions(sender, { timestamp }),
    gossip('PINGACK', sender, { timestamp, to: receiver.id, x: { acked: true } }),
    gossip('ACK', sender, { timestamp, to: receiver.id, x: { at: tomorrowMs(), witness, overtaken: [0] } }),
    replica('voters', sender, { at: tomorrowMs(), time: tomorrowMs() }),
  ];
};

/** A write with a version of tomorrow. */
export function earlyPut(from: Described, key: string): JsonObject {
  const ms = tomorrowMs();
  const stamp = { timestamp: Math.floor(ms / 1000), message_id: `hlc.${ms}.0.${from.x.instance}.${from.id}` };
  return gossip('PUT', from, { ...stamp, key, data: btoa(FORGED), ttl: SHORT_TTL_S, x: { at: ms } }).fields;
}

export const earlyWrites: Forge = ({ sender, value, writeKey }) => {
  const puts = [earlyPut(sender, value.key), earlyPut(sender, writeKey)];
  return [
    ...puts.map((put) => gossip('PUT', sender, put)),
    gossip('PUTS', sender, { x: { reply: true, at: tomorrowMs(), puts } }),
    gossip('PUTS', sender, { x: { reply: true, at: Date.now(), puts, part: [sender.id, sender.id] } }),
  ];
};

/** A plain wire v1 write, whose version follows from its timestamp. Any client may write this key. */
export const earlyPlainWrites: Forge = ({ sender, writeKey }) => [
  gossip('PUT', sender, {
    timestamp: Math.floor(tomorrowMs() / 1000),
    key: writeKey,
    data: btoa(FORGED),
    ttl: SHORT_TTL_S,
  }),
];

/** The list after the current one, in which the volunteer has the victim's seat. */
function nextList({ list: [era, number, voters, , ttlLimit], volunteer, victim }: Cast): ListRow {
  const { id, address, http_port, x } = volunteer;
  const seat = [
    id,
    x.instance,
    x.incarnation,
    `${address}:${http_port}`,
    true,
    Math.floor(tomorrowMs() / 1000),
  ] as const;
  return [era, number + 1, voters.map((voter) => (voter[0] === victim.id ? seat : voter)), voters, ttlLimit];
}

function listOfNextEra(cast: Cast): ListRow {
  const [[losses], number, voters, , ttlLimit] = nextList(cast);
  return [[losses + 1, Date.now(), cast.volunteer.x.instance], number, voters, [], ttlLimit];
}

export const voterLists: Forge = (cast) => {
  const { sender, roots } = cast;
  return [
    replica('voters', sender, { gone: roots.map(({ info }) => info.x.instance), wait: DAY_MS }),
    replica('voters', sender, { list: cast.list, rival: listOfNextEra(cast) }),
    replica('voters', sender, { list: nextList(cast) }),
    replica('voters', sender, { list: listOfNextEra(cast) }),
  ];
};

export const learnRequests: Forge = (cast) => [
  replica('learn', cast.sender, { list: nextList(cast) }),
  replica('learn', cast.sender, { list: listOfNextEra(cast), merge: true }),
];

export const elections: Forge = (cast) => {
  const { sender, list } = cast;
  const after = { era: list[0], number: list[1] };
  return [Date.now(), tomorrowMs()].flatMap((ms) => {
    const ballot = [ms, 0, sender.x.instance];
    return [
      replica('succeed', sender, { ...after, ballot, ttl: 1 }),
      replica('succeed', sender, { ...after, ballot, next: nextList(cast) }),
    ];
  });
};

export const earlyVotes: Forge = ({ sender, list: [era, number], heldKey, lockKey }) => {
  const ballot: WireVersion = [tomorrowMs(), 0, sender.x.instance];
  const value = { text: FORGED, ttlSeconds: 60, expiresMs: Date.now() + 60_000 };
  const steps = [
    { kind: 'prepare', key: heldKey, ballot },
    { kind: 'accept', key: lockKey, ballot, value },
    { kind: 'commit', key: lockKey, ballot, value },
  ] as const;
  return steps.map((step) => replica('vote', sender, { era, number, data: encodeStep(step) }));
};

/** A lock that says that it lasts a minute, but expires in a year. */
export const endlessVotes: Forge = ({ sender, list: [era, number], lockKey: key }) => {
  const ballot: WireVersion = [Date.now(), 0, sender.x.instance];
  const value = { text: FORGED, ttlSeconds: 60, expiresMs: Date.now() + 365 * DAY_MS };
  return (['accept', 'commit'] as const).map((kind) =>
    replica('vote', sender, { era, number, data: encodeStep({ kind, key, ballot, value }) }),
  );
};

function entryOf(key: string, text: string, version: WireVersion): JsonObject {
  return { key, data: Buffer.from(text), ttl: SHORT_TTL_S, expires: Date.now() + SHORT_TTL_S * 1000, version };
}

/** The copy of the other client's value that a volunteer with `--max-ttl 10m` has. */
export const shortCopies: Forge = ({ sender, value: { key, text, version } }) => [
  replica('give', sender, { entries: [entryOf(key, text, version)] }),
];

export const falseCopies: Forge = (cast) => {
  const { sender, value, writeKey } = cast;
  const early: WireVersion = [tomorrowMs(), 0, sender.id];
  const expiredAs = (version: WireVersion): PeerRequest =>
    replica('give', sender, { entries: [], expired: [{ key: value.key, version, expired: Date.now() - 1 }] });
  return [
    ...shortCopies(cast),
    expiredAs(value.version),
    replica('give', sender, { entries: [value.key, writeKey].map((key) => entryOf(key, FORGED, early)) }),
    expiredAs(early),
  ];
};

/** Introductions with the sender's id at another address. */
export const stolenIds: Forge = ({ sender, volunteer }) => introductions(withRootsId(sender, volunteer));

/** Join requests and introductions of new processes at the sender's address. */
export const stolenAddresses: Forge = ({ sender }) =>
  [successorOf(sender), atRootsAddress(sender)].flatMap((info) => [joinRequest(info), ...introductions(info)]);
