import { formatHostPort, type HostPort, parseHostPort } from '../../basics/address.js';
import { setNewest } from '../../basics/bounded.js';
import { MAX_INSTANCE_BYTES, MAX_JOIN_TOKEN_BYTES, MAX_MESSAGE_VALUES, MAX_TIMESTAMP_MS } from '../../basics/limits.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import { EventQueue } from '../../ports/event-queue.js';
import { overflowsOf } from '../../ports/overflows.js';
import { type Ports, type Rng, randomHex } from '../../ports/ports.js';
import { FieldReader, parseJsonObject } from '../../wire/fields.js';
import type { BootstrapRequest, Operation } from '../../wire/message.js';
import { CREATE_TOKENS, MAX_TOKEN_TTL_MS, type OperationBook } from '../membership/operation-book.js';
import { isForeign, type Self } from '../peers/self.js';

/** Signs and verifies join tokens with the cluster secrets. The signatures aren't valid for any other purpose. */
export interface TokenKeys {
  /** Returns `undefined` if the cluster has no secret. */
  signToken(text: string): string | undefined;
  /** Returns false if the cluster has no secret. */
  verifyToken(text: string, signature: string): boolean;
}

/**
 * Why a join token was rejected. A seed sends these texts to the joiner, which matches them (see `joiner.ts`), so
 * they must not change.
 */
export const TOKEN_FAULTS = {
  missing: 'there is none',
  malformed: 'it is none, or not complete',
  signature: 'it was changed, or made with another cluster secret',
  expired: 'it has expired',
  cluster: 'it is for another cluster',
  enclave: 'it is for another enclave',
  used: 'it could be used once, and was',
  crowded: 'too many that can be used once are in use',
} as const;
export type TokenFault = keyof typeof TOKEN_FAULTS;

/** Prefix of a seed's response if the join token is missing or invalid. Joiners match it, so it must not change. */
export const TOKEN_REFUSAL = 'Join token: ';

/** The reasons for rejecting a join token, worded for logs and error messages. */
export const TOKEN_PROBLEMS: Readonly<Record<TokenFault, string>> = {
  missing: 'no join token was given',
  malformed: 'the join token is malformed or incomplete',
  signature: 'the join token was altered, or made with a different cluster secret',
  expired: 'the join token has expired',
  cluster: 'the join token is for another cluster',
  enclave: 'the join token is for another enclave',
  used: 'the single-use join token was already used',
  crowded: 'too many single-use join tokens are in use',
};

export type TokenCheck =
  | { readonly ok: true; readonly token: JoinToken }
  | { readonly ok: false; readonly fault: 'expired'; readonly token: JoinToken }
  | { readonly ok: false; readonly fault: Exclude<TokenFault, 'expired'> };

/** Maximum number of used tokens to remember. Each is kept until it expires. */
export const MAX_USED_TOKENS = 10_000;

/** Maximum number of issuers to remember. The least recently active issuer is dropped. */
const MAX_ISSUERS = 1000;

/** Records that a process has used a single-use token. */
export interface TokenUse {
  /** Id of the token. */
  readonly id: string;
  readonly nodeId: string;
  /**
   * The process that used the token. That process may present the token again, in case this node's answer was lost.
   * Absent if the token was used at another member.
   */
  readonly instance?: string;
  /** When the token expires, in local time. */
  readonly expiresMs: number;
}

export interface MadeToken {
  readonly text: string;
  readonly token: JoinToken;
}

/**
 * Creates and checks join tokens, and remembers which single-use tokens have been used.
 *
 * A token is a fixed text, so it can't carry the time that it has left. Instead it counts from the moment when its
 * issuer created its first token. An operation tells all members how long ago that was (see `shareTokenUses`).
 */
export class JoinTokens {
  /** Fires for each token that this process creates. `firstMs` is the local time of its first token. */
  readonly created: EventQueue<{ readonly instance: string; readonly firstMs: number }>;
  /** Emits each token use at this node, so that it can be announced to all members. */
  readonly uses: EventQueue<TokenUse>;
  readonly #clock: ClusterClock;
  readonly #rng: Rng;
  readonly #self: Self;
  readonly #keys: TokenKeys;
  /** Used tokens, keyed by token id. Bounded by `MAX_USED_TOKENS`. */
  readonly #used = new Map<string, TokenUse>();
  /** The local time of each issuer's first token, keyed by instance. Bounded by `MAX_ISSUERS`. */
  readonly #issuers = new Map<string, number>();
  readonly #usedOverflows;
  readonly #issuerOverflows;
  /** The local time of this process's first token. */
  #firstMs: number | undefined;

  constructor(ports: Omit<Ports, 'clock'> & { readonly clock: ClusterClock }, self: Self, keys: TokenKeys) {
    this.created = new EventQueue(ports.log, 'created join tokens');
    this.uses = new EventQueue(ports.log, 'used join tokens');
    this.#clock = ports.clock;
    this.#rng = ports.rng;
    this.#self = self;
    this.#keys = keys;
    this.#usedOverflows = overflowsOf(ports.metrics, 'used_join_tokens');
    this.#issuerOverflows = overflowsOf(ports.metrics, 'token_issuers');
    ports.metrics.gauge(
      'repram_join_tokens_used',
      'Single-use join tokens that are recorded as used.',
      () => this.#used.size,
    );
  }

  /**
   * Creates a token for this node's enclave. Returns `undefined` if the cluster has no secret to sign it with.
   *
   * @param seeds at most `MAX_TOKEN_SEEDS` addresses
   */
  create(
    seeds: readonly HostPort[],
    { ttlMs, once }: { readonly ttlMs: number; readonly once: boolean },
  ): MadeToken | undefined {
    const { enclave, cluster, instance } = this.#self;
    const nowMs = this.#clock.nowMs();
    this.#firstMs ??= nowMs;
    const token: JoinToken = {
      id: randomHex(this.#rng, 32),
      enclave,
      ...(cluster !== undefined && { cluster }),
      seeds,
      expiresMs: this.#clock.clusterMs() + ttlMs,
      issuer: { instance, afterMs: nowMs + ttlMs - this.#firstMs },
      ...(once && { once }),
    };
    const signed = signedPart(token);
    const signature = this.#keys.signToken(signed);
    if (signature === undefined) return undefined;
    this.created.add({ instance, firstMs: this.#firstMs });
    return { text: `${signed}.${signature}`, token };
  }

  /**
   * Checks that `text` is a valid, unexpired token for `enclave`. Doesn't check whether it has been used. Outside the
   * token's cluster, `expired` is only a guess from this machine's clock.
   */
  check(text: string, enclave: string = this.#self.enclave): TokenCheck {
    const split = splitJoinToken(text);
    if (split === undefined) return { ok: false, fault: 'malformed' };
    const { signed, signature, token } = split;
    if (!this.#keys.verifyToken(signed, signature)) return { ok: false, fault: 'signature' };
    if (token === undefined) return { ok: false, fault: 'malformed' };
    if (isForeign(this.#self, token)) return { ok: false, fault: 'cluster' };
    if (token.enclave !== enclave) return { ok: false, fault: 'enclave' };
    return this.#expiryOf(token) <= this.#clock.nowMs() ? { ok: false, fault: 'expired', token } : { ok: true, token };
  }

  /**
   * Returns when a token expires, in local time. Falls back on cluster time if the token names no issuer, or if this
   * node doesn't know the issuer, as after a restart of the whole cluster.
   */
  #expiryOf({ issuer, expiresMs }: JoinToken): number {
    const firstMs =
      issuer && (issuer.instance === this.#self.instance ? this.#firstMs : this.#issuers.get(issuer.instance));
    if (issuer !== undefined && firstMs !== undefined) return firstMs + issuer.afterMs;
    return this.#clock.nowMs() + expiresMs - this.#clock.clusterMs();
  }

  /** Records when a process created its first token, in local time. */
  learnIssuer(instance: string, firstMs: number): void {
    setNewest(this.#issuers, instance, firstMs, MAX_ISSUERS, this.#issuerOverflows);
  }

  /** Returns the problem with a joiner's token, or `undefined` if the token admits the joiner. */
  faultOf({ token: text, nodeId, enclave, extension }: BootstrapRequest): TokenFault | undefined {
    if (text === undefined || extension === undefined) return 'missing';
    const check = this.check(text, enclave);
    if (!check.ok) return check.fault;
    if (!check.token.once) return undefined;
    const use = this.#used.get(check.token.id);
    if (use === undefined) return this.#hasRoom() ? undefined : 'crowded';
    return use.nodeId === nodeId && use.instance === extension.instance ? undefined : 'used';
  }

  /** Whether a token has expired or is used up, so that it admits no other node. */
  isSpent(text: string): boolean {
    const check = this.check(text);
    return check.ok ? this.#used.has(check.token.id) : check.fault === 'expired';
  }

  /** Marks an admitted joiner's token as used, if it is single-use. */
  use({ token: text = '', nodeId, enclave, extension }: BootstrapRequest): void {
    const check = this.check(text, enclave);
    if (!check.ok || !check.token.once || this.#used.has(check.token.id)) return;
    const use = {
      id: check.token.id,
      nodeId,
      expiresMs: this.#expiryOf(check.token),
      ...(extension && { instance: extension.instance }),
    };
    this.learnUse(use);
    this.uses.add(use);
  }

  /** Records that a single-use token was used, at this node or at another member. */
  learnUse(use: TokenUse): void {
    if (!this.#used.has(use.id) && this.#hasRoom()) this.#used.set(use.id, use);
  }

  #hasRoom(): boolean {
    if (this.#used.size < MAX_USED_TOKENS) return true;
    const nowMs = this.#clock.nowMs();
    for (const { id, expiresMs } of this.#used.values()) if (expiresMs <= nowMs) this.#used.delete(id);
    if (this.#used.size >= MAX_USED_TOKENS) this.#usedOverflows.inc();
    return this.#used.size < MAX_USED_TOKENS;
  }
}

/** The operation kind that records the admission of a node with a single-use token. */
const KIND = 'join';
const ID_PREFIX = `${KIND}-`;
const ISSUER_PREFIX = 'tokens-';

interface OperationSharing {
  readonly operations: OperationBook;
  tell(operation: Operation): void;
}

/** Replicates what members need to know to check a token: when its issuer started counting, and whether it was used. */
export function shareTokenUses(
  clock: ClusterClock,
  selfId: string,
  tokens: JoinTokens,
  cluster: OperationSharing,
): void {
  const tell = (operation: Omit<Operation, 'by' | 'state' | 'steps'>, name: string, detail: string): void =>
    cluster.tell({ ...operation, by: selfId, state: 'done', steps: [{ name, state: 'done', detail }] });
  // Each issuing process has one completed operation, which begins with its first token and changes with each later one.
  // An operation per token would crowd out other operations.
  let revision = 0;
  tokens.created.subscribe(({ instance, firstMs }) => {
    revision++;
    const times = { beganMs: clock.clusterAt(firstMs), changedMs: clock.clusterMs() };
    const operation = { id: ISSUER_PREFIX + instance, kind: CREATE_TOKENS, target: selfId, revision, ...times };
    tell(operation, 'create', `join tokens created: ${revision}`);
  });
  // If two nodes present the same token to different members before this operation has spread, both are admitted.
  tokens.uses.subscribe(({ id, nodeId }) => {
    const atMs = clock.clusterMs();
    const operation = { id: ID_PREFIX + id, kind: KIND, target: nodeId, revision: 1, beganMs: atMs, changedMs: atMs };
    tell(operation, 'admit', 'admitted with a single-use join token');
  });
  cluster.operations.changes.subscribe(({ id, kind, target, beganMs, changedMs }) => {
    if (kind === CREATE_TOKENS) tokens.learnIssuer(id.slice(ISSUER_PREFIX.length), clock.ownAt(beganMs));
    if (kind !== KIND || !id.startsWith(ID_PREFIX)) return;
    const expiresMs = clock.ownAt(changedMs) + MAX_TOKEN_TTL_MS;
    tokens.learnUse({ id: id.slice(ID_PREFIX.length), nodeId: target, expiresMs });
  });
}

/** The payload of a join token. */
export interface JoinToken {
  /** A random id, used to detect reuse of a single-use token. */
  readonly id: string;
  /** The enclave that the holder may join. */
  readonly enclave: string;
  /** Name of the cluster that issued the token, if it has a name. */
  readonly cluster?: string;
  /** Members to join through, at most `MAX_TOKEN_SEEDS`. */
  readonly seeds: readonly HostPort[];
  /** When the token expires, in cluster time. Only used if `issuer` is absent or unknown. */
  readonly expiresMs: number;
  /**
   * The process that created the token. The token expires `afterMs` after that process created its first token. Absent
   * in the oldest tokens, which must still open.
   */
  readonly issuer?: { readonly instance: string; readonly afterMs: number };
  /** Admits only one process. */
  readonly once?: true;
}

export const MAX_TOKEN_SEEDS = 4;

/** The prefix of every token. Increment the number for any change that a released node would misread. */
const PREFIX = 'repram-join-1';

const FORM: RegExp = new RegExp(`^(${PREFIX}\\.([\\w-]+))\\.([\\da-f]{64})$`);

/** The parts of a token. Don't trust any of them until the signature over `signed` is verified. */
interface SplitToken {
  readonly signed: string;
  readonly signature: string;
  /** `undefined` if the payload is malformed. */
  readonly token: JoinToken | undefined;
}

/** Returns the signed part of a token. Its prefix ensures that it can't be mistaken for a signed message. */
function signedPart({ id, enclave, cluster, seeds, expiresMs, issuer, once }: JoinToken): string {
  const x = issuer && { instance: issuer.instance, after: issuer.afterMs };
  const fields = { id, enclave, cluster, seeds: seeds.map(formatHostPort), until: expiresMs, once, x };
  return `${PREFIX}.${Buffer.from(JSON.stringify(fields)).toString('base64url')}`;
}

/** Splits a token into its parts. Returns `undefined` if the format is wrong. Never throws. */
function splitJoinToken(text: string): SplitToken | undefined {
  if (text.length > MAX_JOIN_TOKEN_BYTES) return undefined;
  const [, signed, payload, signature] = FORM.exec(text) ?? [];
  if (signed === undefined || payload === undefined || signature === undefined) return undefined;
  return { signed, signature, token: readPayload(Buffer.from(payload, 'base64url')) };
}

function readPayload(bytes: Uint8Array): JoinToken | undefined {
  const object = parseJsonObject(bytes, { maxBytes: MAX_JOIN_TOKEN_BYTES, maxValues: MAX_MESSAGE_VALUES });
  if (object === undefined) return undefined;
  const fields = new FieldReader(object);
  const cluster = fields.optionalId('cluster');
  const seeds = fields.certain('seeds', readSeeds) ?? [];
  const issuer = fields.optional('x', (x) => ({
    instance: x.id('instance', MAX_INSTANCE_BYTES),
    afterMs: x.count('after', MAX_TIMESTAMP_MS),
  }));
  const token: JoinToken = {
    id: fields.id('id'),
    enclave: fields.id('enclave'),
    ...(cluster !== '' && { cluster }),
    seeds,
    expiresMs: fields.count('until', MAX_TIMESTAMP_MS),
    ...(issuer && { issuer }),
    ...(fields.flag('once') && { once: true }),
  };
  return fields.wrongField === undefined ? token : undefined;
}

function readSeeds(value: unknown): readonly HostPort[] | undefined {
  if (!Array.isArray(value) || value.length === 0 || value.length > MAX_TOKEN_SEEDS) return undefined;
  const seeds = value.map((item: unknown) => (typeof item === 'string' ? parseHostPort(item) : undefined));
  const known = seeds.filter((seed) => seed !== undefined);
  return known.length === seeds.length ? known : undefined;
}
