import type { Entry } from '../../../src/basics/entry.js';
import { entityTag } from '../../../src/store/entry-facts.js';
import type { ChangeOutcome, Condition } from '../../../src/wire/conditional-change.js';
import {
  type Needs,
  type RegisterChange,
  type RegisterOperation,
  type RegisterRead,
  SOME_VALUE,
} from '../../support/history/register/operation.js';
import type { SimClients } from './host.js';
import { type PutStatus, textOf, type WriteOperation } from './host.js';
import type { SimNode } from './node.js';

/** A value and its entity tag, for use in a condition. */
export interface TaggedValue {
  readonly value: string;
  readonly tag: string;
}

/** The result of a conditional write, deletion or quorum read, as the client sees it. */
export interface ContenderAnswer {
  readonly outcome: RegisterChange['outcome'] | 'read';
  /** The key's current state. `value` is missing if the response contained only the tag. */
  readonly present?: { readonly tag: string; readonly value?: string | undefined } | undefined;
}

/** Not called if the node exits before it answers. */
export type OnAnswer = (answer: ContenderAnswer) => void;

/** A recorded operation and the process that served it. */
export type Call = RegisterOperation & { readonly via: SimNode };

type ChangeCall = MutableOperation<RegisterChange> & { readonly via: SimNode };

type MutableOperation<Operation> = { -readonly [Field in keyof Operation]: Operation[Field] };

/** The part of `World` that the contenders use. */
interface Surroundings {
  readonly clients: SimClients;
  readonly elapsedMs: number;
  note(kind: string, text: string, node: string): void;
}

/**
 * Simulated clients that make conditional writes, plain writes and quorum reads. Records every operation for
 * `checkRegisters`.
 */
export class Contenders {
  readonly #world: Surroundings;
  /** All recorded operations. Bounded by the length of the run. */
  readonly #operations: Call[] = [];
  /** Maps the tag of each stored entry to its value. Bounded by the number of writes in the run. */
  readonly #values = new Map<string, string>();
  /** The tag returned for each failed condition. Bounded by the number of operations in the run. */
  readonly #foundTags = new Map<RegisterOperation, string>();
  /** Plain writes that are waiting for a response. */
  readonly #puts = new Map<WriteOperation, (status: PutStatus) => void>();

  constructor(world: Surroundings) {
    this.#world = world;
  }

  get operations(): readonly Call[] {
    return this.#operations.map((operation) => {
      const tag = this.#foundTags.get(operation);
      return tag === undefined ? operation : { ...operation, found: this.#values.get(tag) ?? SOME_VALUE };
    });
  }

  stored(_: unknown, entry: Entry): void {
    if (entry.bytes.byteLength > 0) this.#values.set(entityTag(entry), valueIn(entry));
  }

  wrote(write: WriteOperation): void {
    if (write.status !== undefined) this.#puts.get(write)?.(write.status);
    this.#puts.delete(write);
  }

  put(node: SimNode, key: string, ttlSeconds: number, onAnswer?: OnAnswer, bytes = 0): void {
    const write = this.#world.clients.put(node, key, ttlSeconds, bytes);
    const operation = this.#begin({ node, key, needs: 'whatever' }, { value: unpadded(write.value), ttlSeconds });
    operation.isPlain = true;
    this.#puts.set(write, (status) => {
      operation.completedMs = this.#world.elapsedMs;
      operation.outcome = PLAIN_OUTCOMES[status];
      operation.isSingle = write.formerVersions.length === 0;
      onAnswer?.({ outcome: operation.outcome });
    });
  }

  create(node: SimNode, key: string, ttlSeconds: number, onAnswer?: OnAnswer, bytes = 0): void {
    this.#write({ node, key, needs: 'nothing', condition: { ifNoneMatch: '*' }, onAnswer }, ttlSeconds, bytes);
  }

  replace(node: SimNode, key: string, former: TaggedValue, ttlSeconds: number, onAnswer?: OnAnswer, bytes = 0): void {
    this.#write({ node, key, needs: former, condition: { ifMatch: former.tag }, onAnswer }, ttlSeconds, bytes);
  }

  /** @param former if omitted, the deletion is unconditional */
  delete(node: SimNode, key: string, former?: TaggedValue, onAnswer?: OnAnswer): void {
    const condition = former === undefined ? {} : { ifMatch: former.tag };
    this.#change({ node, key, needs: former ?? 'whatever', condition, onAnswer });
  }

  readOnQuorum(node: SimNode, key: string, onAnswer?: OnAnswer): void {
    const invokedMs = this.#world.elapsedMs;
    node.process.input(async () => {
      if (node.refusesClients) return onAnswer?.({ outcome: 'undone' });
      const outcome = await node.readOnQuorum(key);
      if (outcome.kind !== 'found' && outcome.kind !== 'absent') return onAnswer?.({ outcome: 'undone' });
      const entry = outcome.kind === 'found' ? outcome.entry : undefined;
      const found = entry && valueIn(entry);
      const completedMs = this.#world.elapsedMs;
      const read: RegisterRead = { kind: 'read', key, node: node.id, invokedMs, completedMs, found };
      this.#operations.push({ ...read, via: node });
      this.#world.note('get', `${key} quorum read: ${found ?? 'nothing'}`, node.id);
      onAnswer?.({ outcome: 'read', present: entry && { tag: entityTag(entry), value: found } });
    });
  }

  #write(call: ContenderCall, ttlSeconds: number, bytes: number): void {
    const { value } = this.#world.clients.beginConditional(call.node, call.key, ttlSeconds, bytes);
    this.#change(call, { value: unpadded(value), padded: value, ttlSeconds });
  }

  #begin({ node, key, needs }: Pick<ContenderCall, 'node' | 'key' | 'needs'>, write?: ValueToWrite): ChangeCall {
    const operation: ChangeCall = {
      ...{ kind: 'change', key, node: node.id, via: node, invokedMs: this.#world.elapsedMs, completedMs: undefined },
      ...{ value: write?.value, lifetimeMs: (write?.ttlSeconds ?? 0) * 1000, needs, outcome: 'unknown' },
    };
    this.#operations.push(operation);
    return operation;
  }

  #change({ node, key, needs, condition, onAnswer }: ContenderCall, write?: ValueToWrite): void {
    const operation = this.#begin({ node, key, needs }, write);
    const what = write === undefined ? 'deletion' : `write of ${write.value} (TTL ${write.ttlSeconds} s)`;
    this.#world.note('put', `${key} ${what}, expecting ${typeof needs === 'string' ? needs : needs.value}`, node.id);
    const value = write && { bytes: Buffer.from(write.padded ?? write.value), ttlSeconds: write.ttlSeconds };
    node.process.input(async () => {
      // The oracles expect a value to be held for its whole TTL.
      const outcome = await node.change({ key, condition: { ...condition, isLongHeld: true }, value });
      this.#world.note('put', `${key} ${what}: ${outcome?.kind ?? 'refused'}`, node.id);
      this.#answered(operation, outcome);
      onAnswer?.({ outcome: operation.outcome, present: presentOf(outcome, write) });
    });
  }

  #answered(operation: MutableOperation<RegisterChange>, outcome: ChangeOutcome | undefined): void {
    operation.completedMs = this.#world.elapsedMs;
    operation.outcome = outcome === undefined ? 'undone' : OUTCOMES[outcome.kind];
    if (outcome?.kind === 'unmet' && outcome.present !== undefined) this.#foundTags.set(operation, outcome.present.tag);
    if (outcome?.kind === 'written') {
      operation.fence = outcome.entry.version.ms;
      if (operation.needs === 'whatever') operation.needs = outcome.isNew ? 'nothing' : 'anything';
    }
    if (outcome?.kind === 'deleted') {
      operation.fence = outcome.entry.version.ms;
      if (operation.needs === 'whatever') operation.needs = 'anything';
    }
    // The deletion found no value. Record it as a failed condition that required the key to exist.
    if (outcome?.kind === 'absent') operation.needs = 'anything';
  }
}

interface ContenderCall {
  readonly node: SimNode;
  readonly key: string;
  readonly needs: Needs;
  readonly condition: Condition;
  readonly onAnswer: OnAnswer | undefined;
}

interface ValueToWrite {
  readonly value: string;
  readonly padded?: string;
  readonly ttlSeconds: number;
}

const OUTCOMES: Readonly<Record<ChangeOutcome['kind'], RegisterChange['outcome']>> = {
  written: 'done',
  deleted: 'done',
  absent: 'unmet',
  unmet: 'unmet',
  undecided: 'undone',
  full: 'undone',
  overloaded: 'undone',
  late: 'undone',
  locked: 'unmet',
  reused: 'undone',
  unknown: 'unknown',
};

const PLAIN_OUTCOMES: Readonly<Record<PutStatus, RegisterChange['outcome']>> = {
  201: 'done',
  202: 'unknown',
  400: 'undone',
  409: 'undone',
  413: 'undone',
  503: 'undone',
  504: 'unknown',
  507: 'undone',
};

/** Returns an entry's value as the history records it. */
export function valueIn({ bytes }: Pick<Entry, 'bytes'>): string {
  return unpadded(textOf(bytes.subarray(0, MAX_NAME_BYTES)));
}

/** The unique part of a value is shorter than this. The rest is padding. */
const MAX_NAME_BYTES = 100;

function unpadded(value: string): string {
  return value.slice(0, MAX_NAME_BYTES).replace(/\.+$/, '');
}

function presentOf(outcome: ChangeOutcome | undefined, write: ValueToWrite | undefined): ContenderAnswer['present'] {
  if (outcome?.kind === 'written') return { tag: entityTag(outcome.entry), value: write?.value };
  return outcome?.kind === 'unmet' ? outcome.present : undefined;
}
