import { formatHostPort } from '../../../../src/basics/address.js';
import type { Entry } from '../../../../src/basics/entry.js';
import { DELETED, formatMessageId, MAX_LOGICAL, type Version } from '../../../../src/basics/version.js';
import { selfInfo } from '../../../../src/gossip/peers/self.js';
import { ABSORBED_MS } from '../../../../src/ports/cluster-clock.js';
import type { Rng } from '../../../../src/ports/ports.js';
import type { NodeExtension, NodeInfo, PutMessage, Tombstone } from '../../../../src/wire/message.js';
import { PROTOCOL } from '../../../../src/wire/protocol.js';
import type { Voter, VoterList, Witness } from '../../../../src/wire/voter-list.js';
import type { Decided } from '../../../../src/wire/votes.js';
import type { Machine } from '../../world/links.js';
import type { SimNode } from '../../world/node.js';
import type { OpenNetwork } from '../open-network/network.js';
import { chance, pick, wholeBetween } from '../random.js';

const MOST = Number.MAX_SAFE_INTEGER;
const HOUR_MS = 3_600_000;
export const DAY_MS: number = 24 * HOUR_MS;
export const ENCLAVE = 'default';
/** The prefix of the keys that honest clients write once. */
export const NOTES = 'default/note';
export const LOCK = 'default/lock';
export const COUNTER = 'counter/visits';

/** The kinds of lies. A seed uses only some, so that a lie that gets the liar shut out doesn't hide the others. */
export const TRICKS = [
  "roots' names",
  "roots' ids at a new root",
  "volunteers' names",
  'invented nodes',
  'other clusters',
  'earlier protocols',
  'the far future',
  'the near future',
  'short copies',
  'responses',
  'tree frames',
] as const;
export type Trick = (typeof TRICKS)[number];

/** Makes up the parts of a lie. It reads the roots' state directly, because any member can learn the same from them. */
export class Inventions {
  readonly rng: Rng;
  readonly #network: OpenNetwork;
  readonly #machine: Machine;
  readonly #tricks: readonly Trick[];
  #incarnation: number;
  #serial = 0;

  constructor(network: OpenNetwork, machine: Machine, tricks: readonly Trick[]) {
    this.rng = network.world.fork('lies');
    this.#network = network;
    this.#machine = machine;
    this.#tricks = tricks;
    this.#incarnation = Math.floor(network.world.trueMs);
  }

  uses(trick: Trick, probability = 1): boolean {
    return this.#tricks.includes(trick) && chance(this.rng, probability);
  }

  one<const Item>(...items: readonly [Item, ...Item[]]): Item {
    return pick(this.rng, items) as Item;
  }

  /** Returns the fields in some of the calls, for spreading into a message. */
  maybe<const Fields extends object>(fields: Fields, probability = 0.5): Fields | undefined {
    return chance(this.rng, probability) ? fields : undefined;
  }

  several<Item>(make: () => Item): readonly Item[] {
    return Array.from({ length: wholeBetween(this.rng, 1, 3) }, make);
  }

  get serial(): number {
    return ++this.#serial;
  }

  /** May be down. */
  root(): SimNode {
    return pick(this.rng, this.#network.roots) as SimNode;
  }

  get nowMs(): number {
    return Math.max(...this.#network.roots.map(({ core }) => core.clock.clusterMs()));
  }

  time(): number {
    if (this.uses('the far future', 0.3)) return this.#farFuture();
    return this.nowMs + (this.uses('the near future', 0.5) ? wholeBetween(this.rng, 1, 2 * ABSORBED_MS) : 0);
  }

  /** No run lasts this long, so such a version never becomes an ordinary overwrite. */
  #farFuture(): number {
    return this.nowMs + this.one(HOUR_MS, DAY_MS, 3650 * DAY_MS);
  }

  /** The liar's true description. */
  get own(): NodeInfo {
    const { host, port } = this.#machine.address;
    const { identity } = this.root().self;
    const extension = { incarnation: this.#incarnation, instance: 'bad0bad0bad0bad0', identity, protocol: PROTOCOL };
    return { id: 'liar', address: host, port: 0, httpPort: port, enclave: ENCLAVE, extension };
  }

  /** Outranks the liar's earlier goodbyes and descriptions. */
  renew(): void {
    this.#incarnation++;
  }

  /** Returns the true description of the node that a lie is about. */
  subject(): NodeInfo {
    if (this.uses("roots' names", 0.6)) return selfInfo(this.root().self);
    const volunteer = this.uses("volunteers' names", 0.4) ? pick(this.rng, this.#network.volunteers) : undefined;
    if (volunteer !== undefined) return selfInfo(volunteer.self);
    const ghost = wholeBetween(this.rng, 1, 3);
    const address = this.one(this.own.address, `10.9.0.${ghost}`);
    return this.uses('invented nodes', 0.5) ? { ...this.own, id: `ghost${ghost}`, address } : this.own;
  }

  /** Most requests come under the liar's own name, because more code looks at those. */
  sender(): NodeInfo {
    return chance(this.rng, 0.6) ? this.own : this.subject();
  }

  incarnationOf({ id, extension }: NodeInfo): number {
    const known = extension?.incarnation ?? 0;
    return id === this.own.id ? known : this.one(known, known, Math.min(known + 1, MOST), this.#farFuture(), MOST);
  }

  instanceOf({ extension }: NodeInfo): string {
    return this.one(extension, extension, this.subject().extension)?.instance ?? '';
  }

  extensionOf(node: NodeInfo): NodeExtension {
    const identity = { id: this.one(node.extension?.identity?.id || 'other', 'other'), epoch: this.one(0, 1000) };
    return {
      protocol: PROTOCOL,
      ...node.extension,
      incarnation: this.incarnationOf(node),
      instance: this.instanceOf(node),
      ...this.maybe({ rootListS: Math.floor(this.#farFuture() / 1000) }),
      ...this.maybe({ heldSlot: { group: 'managers', size: 3, slot: 1, since: this.time() } }, 0.3),
      ...this.maybe(this.one({ learner: true }, { seeking: true }, { returning: true }, { zone: 'moon' }), 0.3),
      ...(this.uses('earlier protocols', 0.5) && {
        protocol: this.one(PROTOCOL - 1, PROTOCOL - 1, wholeBetween(this.rng, 1, PROTOCOL - 2)),
      }),
      ...(this.uses('other clusters', 0.3) && this.one({ identity }, { identity }, { cluster: 'other' })),
    };
  }

  describe(node: NodeInfo): NodeInfo {
    const { address } = this.one(node, node, this.own, this.subject());
    const enclave = this.uses('other clusters', 0.1) ? 'elsewhere' : ENCLAVE;
    const plain = { id: node.id, address, port: 0, httpPort: node.httpPort, enclave };
    return this.uses('earlier protocols', 0.1) ? plain : { ...plain, extension: this.extensionOf(node) };
  }

  tombstone(): Tombstone {
    const node = this.subject();
    const removedAtMs = this.time();
    return {
      ...{ id: node.id, incarnation: this.incarnationOf(node), by: this.subject().id },
      ...{ removedAtMs, expiresAtMs: removedAtMs + DAY_MS, leftMs: DAY_MS },
      ...this.maybe({ instance: this.instanceOf(node) }),
      ...this.maybe({ isAutomatic: true }),
    };
  }

  /** The list that the roots follow. */
  get trueList(): VoterList {
    const known = this.#network.roots.flatMap(({ core }) => core.cluster.listChanger.list ?? []);
    return known.toSorted((a, b) => b.number - a.number)[0] as VoterList;
  }

  list(): VoterList {
    const { era, number, voters: former } = this.trueList;
    const nodes = new Map([this.own, ...this.several(() => this.subject())].map((node) => [node.id, node]));
    const eras = [
      { ...era, losses: era.losses + 1, sinceMs: this.time() },
      { ...era, sinceMs: 1, by: 'bad0' },
    ] as const;
    return {
      era: this.one(era, ...eras),
      number: number + this.one(0, 1, 1, 1000),
      voters: [...nodes.values()].map((node) => this.#voter(node)),
      former,
      longestSeconds: this.one(1, 60, 86_400, 100_000_000),
    };
  }

  #voter({ id, address: host, httpPort: port, extension }: NodeInfo): Voter {
    const instance = id.startsWith('ghost') ? id : (extension?.instance ?? id);
    const rootListS = Math.floor(this.#farFuture() / 1000);
    return {
      id,
      instance,
      incarnation: extension?.incarnation ?? 0,
      address: formatHostPort({ host, port }),
      rootListS,
    };
  }

  witness(): Witness {
    const { era, number } = this.one(this.trueList, this.trueList, this.list());
    return { instance: this.root().self.instance, list: { era, number }, ...this.maybe({ listSize: 1 }) };
  }

  ownKey(): string {
    return `default/liar${wholeBetween(this.rng, 1, 4)}`;
  }

  /** Prefers the newest notes, which may not have reached every root yet. */
  note(): Entry | undefined {
    const { size } = this.#network.world.clients.writes;
    const number = chance(this.rng, 0.5) ? size - this.one(0, 1, 2) : wholeBetween(this.rng, 1, size);
    return this.root().core.store.get(`${NOTES}${number}`);
  }

  version(ms = this.time()): Version {
    return { ms, logical: this.one(0, 0, 1, MAX_LOGICAL), origin: this.one(this.sender().id, `${DELETED}bad0`) };
  }

  /** Other people's keys get only short copies and versions from the far future. A client may overwrite any key. */
  entry(): Entry {
    const note = this.note();
    if (note !== undefined && this.uses('short copies', 0.5)) return this.#entry(note.key, note.version, 2, note.bytes);
    if (this.uses('the far future', 0.3))
      return this.#entry(this.one(note?.key ?? LOCK, LOCK, COUNTER), this.version(this.#farFuture()), 600);
    return this.#entry(this.ownKey(), this.version(), this.one(1, 60, 100_000_000));
  }

  #entry(key: string, version: Version, ttlSeconds: number, bytes: Uint8Array = Buffer.from('lie')): Entry {
    const createdMs = key.startsWith(NOTES) ? this.nowMs : this.time();
    return { key, bytes, createdMs, ttlSeconds, expiresAtMs: createdMs + ttlSeconds * 1000, version };
  }

  put(): PutMessage {
    const { key, bytes: data, ttlSeconds, version } = this.entry();
    const put = { type: 'PUT', from: this.sender().id, key, data, ttlSeconds } as const;
    // A write without a version overwrites the key, whatever its time.
    if (key.startsWith('default/liar') && chance(this.rng, 0.3))
      return { ...put, timestampS: Math.floor(this.time() / 1000), messageId: `lie${this.serial}` };
    const instance = this.serial.toString(16).padStart(16, '0');
    const stamp = { timestampS: Math.floor(version.ms / 1000), messageId: formatMessageId(version, instance) };
    return { ...put, ...stamp, enclave: ENCLAVE, sentMs: this.time(), ...this.maybe({ wantsReply: true }) };
  }

  decided({ version, ttlSeconds, expiresAtMs, bytes }: Entry = this.entry()): Decided {
    const former = this.one([], [this.version()]);
    return { version, former, ttlSeconds, expiresAtMs, untilMs: Math.max(expiresAtMs, this.time()), bytes };
  }
}
