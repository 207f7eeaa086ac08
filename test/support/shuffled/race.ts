import type { Entry } from '../../../src/basics/entry.js';
import { LARGE_VALUE_BYTES } from '../../../src/replication/repair/arrivals.js';
import { entityTag } from '../../../src/store/entry-facts.js';
import { type Condition, holdMark, type NewValue } from '../../../src/wire/conditional-change.js';
import { valueIn } from '../../sim/world/contenders.js';
import { type Needs, type RegisterChange, type RegisterOperation, SOME_VALUE } from '../history/register/operation.js';
import { plainWrite } from '../plain-write.js';
import { CALM, type Disorder, type ShuffledCluster, type ShuffledNode } from './cluster.js';

type CallKind = 'put' | 'create' | 'replace' | 'delete' | 'update' | 'read';

/** A race uses only some kinds of calls, because one kind often repairs what another has broken. */
const MIXES: readonly (readonly CallKind[])[] = [
  ['put', 'replace'],
  ['put', 'replace', 'replace', 'read'],
  ['put', 'update', 'update'],
  ['put', 'create', 'delete'],
  ['create', 'delete', 'read'],
  ['update', 'replace'],
  ['put', 'create', 'replace', 'delete', 'update', 'read'],
];

export interface RacePlan extends Disorder {
  /** The call that prepares the key, and how long before the race it ends. */
  readonly opening: CallKind;
  readonly restMs: number;
  /** The clients' first calls, in turn. Later calls are drawn from these too. */
  readonly mix: readonly CallKind[];
  readonly clients: number;
  readonly callsEach: number;
  /** The longest pause before a call. */
  readonly pauseMs: number;
  readonly ttlSeconds: number;
  readonly valueBytes: number;
  readonly holdSeconds?: number;
  /** The clients race again after each of these pauses, in which voters may forget the key. */
  readonly idleMs?: readonly number[];
}

function drawPlan(cluster: ShuffledCluster): RacePlan {
  const ttlSeconds = cluster.pick([1, 60, 60, 60]);
  return {
    opening: cluster.pick(['create', 'create', 'put', 'read']),
    restMs: cluster.pick(ttlSeconds === 1 ? [10, 990] : [0, 10]),
    mix: cluster.pick(MIXES),
    clients: cluster.pick([2, 2, 3, 5]),
    callsEach: cluster.pick([1, 1, 2, 4]),
    pauseMs: cluster.pick([1, 1, 4, 40]),
    ttlSeconds,
    valueBytes: cluster.rng.next() < 0.03 ? LARGE_VALUE_BYTES + 1 : 0,
    lostShare: cluster.pick([0, 0, 0.05, 0.3]),
    repeatedShare: cluster.pick([0, 0.2]),
    lateShare: cluster.pick([0, 0.1, 0.3, 0.5]),
    lateMs: cluster.pick([10, 10, 40, 40, 200, 1500]),
  };
}

type Result = Pick<RegisterChange, 'needs' | 'outcome'> & Partial<RegisterChange>;

/** A few clients that compete for one key. The seed chooses their calls, their nodes and the state of the network. */
export class Race {
  readonly #cluster: ShuffledCluster;
  readonly #key: string;
  readonly #plan: RacePlan;
  readonly #history: RegisterOperation[] = [];
  /** The values that clients have seen, by entity tag. */
  readonly #values = new Map<string, string>();
  #serial = 0;

  constructor(cluster: ShuffledCluster, key: string, fixed: Partial<RacePlan> = {}) {
    this.#cluster = cluster;
    this.#key = key;
    this.#plan = { ...drawPlan(cluster), ...fixed };
  }

  async run(): Promise<readonly RegisterOperation[]> {
    const cluster = this.#cluster;
    const { opening, restMs, mix, clients, callsEach, pauseMs } = this.#plan;
    await this.#call(opening);
    await cluster.time.sleep(restMs);
    cluster.disorder = this.#plan;
    cluster.behind = cluster.minority();
    const client = async (_: unknown, at: number): Promise<void> => {
      for (let call = 0; call < callsEach; call++) {
        await cluster.time.sleep(cluster.rng.next() * pauseMs);
        await this.#call((call === 0 && mix[at]) || cluster.pick(mix));
      }
    };
    await Promise.all(Array.from({ length: clients }, client));
    for (const idleMs of this.#plan.idleMs ?? []) {
      await cluster.time.sleep(idleMs);
      await Promise.all(Array.from({ length: clients }, client));
    }
    cluster.disorder = CALM;
    await cluster.time.sleep(5);
    for (const kind of [cluster.pick(['read', 'update'] as const), 'read'] as const) await this.#call(kind);
    cluster.behind = [];
    return this.#history.map((each) => this.#withFoundValue(each)).sort((a, b) => a.invokedMs - b.invokedMs);
  }

  /** A failed condition reports only a tag, and a client may see that tag's value later. */
  #withFoundValue(operation: RegisterOperation): RegisterOperation {
    if (operation.kind === 'read' || operation.found === undefined) return operation;
    return { ...operation, found: this.#values.get(operation.found) ?? SOME_VALUE };
  }

  async #call(kind: CallKind): Promise<void> {
    const { time, nodes, behind } = this.#cluster;
    const node = this.#cluster.pick(kind === 'put' ? nodes.filter((each) => !behind.includes(each)) : nodes);
    const call = { key: this.#key, node: node.self.id, invokedMs: time.monotonicMs() };
    if (kind === 'read') {
      const outcome = await node.cluster.calls.read(this.#key);
      const found = outcome.kind === 'found' ? this.#see(outcome.entry) : undefined;
      if (found !== undefined || outcome.kind === 'absent')
        this.#history.push({ kind, ...call, completedMs: time.monotonicMs(), found });
      return;
    }
    const value = `${kind}-${++this.#serial}`;
    const result = await this.#change(kind, node, Buffer.from(value.padEnd(this.#plan.valueBytes, '.')));
    const lifetimeMs = this.#plan.ttlSeconds * 1000;
    this.#history.push({ kind: 'change', ...call, completedMs: time.monotonicMs(), value, lifetimeMs, ...result });
  }

  async #change(kind: Exclude<CallKind, 'read'>, node: ShuffledNode, bytes: Uint8Array): Promise<Result> {
    const value = { bytes, ttlSeconds: this.#plan.ttlSeconds, holdSeconds: this.#plan.holdSeconds };
    if (kind === 'update') return this.#update(node, value);
    if (kind === 'put') {
      const outcome = await plainWrite(node.cluster.calls, this.#key, bytes, this.#plan.ttlSeconds);
      return { needs: 'whatever', isPlain: true, outcome: outcome === 'quorum' ? 'done' : 'unknown' };
    }
    const seen = kind === 'create' ? undefined : node.store.get(this.#key);
    const written = kind === 'delete' ? undefined : value;
    if (seen) return this.#make(node, { value: this.#see(seen) }, { ifMatch: entityTag(seen) }, written);
    return written ? this.#make(node, 'nothing', { ifNoneMatch: '*' }, written) : this.#make(node, 'anything', {});
  }

  async #make({ cluster }: ShuffledNode, needs: Needs, condition: Condition, value?: NewValue): Promise<Result> {
    const hold = holdMark(this.#plan.holdSeconds !== 0);
    const answer = await cluster.calls.change({ key: this.#key, condition: { ...condition, ...hold }, value });
    const call = { needs, ...(value === undefined && { value }) };
    if (answer.kind === 'written') this.#see(answer.entry);
    if ('entry' in answer) return { ...call, outcome: 'done', fence: answer.entry.version.ms };
    if (answer.kind === 'unmet') return { ...call, outcome: 'unmet', found: answer.present?.tag };
    if (answer.kind === 'absent') return { ...call, outcome: 'unmet' };
    return { ...call, outcome: answer.kind === 'unknown' ? 'unknown' : 'undone' };
  }

  /** Records an update as a write whose condition is the value that it has read. */
  async #update({ cluster }: ShuffledNode, value: NewValue): Promise<Result> {
    const isUnfenced = this.#cluster.pick([true, false]);
    const answer = await cluster.conditional.update(this.#key, { plan: () => value, isUnfenced });
    if (answer.kind !== 'changed')
      return { needs: 'whatever', outcome: answer.kind === 'unknown' ? 'unknown' : 'undone' };
    this.#see(answer.entry);
    const needs = answer.former === undefined ? 'nothing' : { value: this.#see(answer.former) };
    return { needs, outcome: 'done', fence: isUnfenced ? undefined : answer.entry.version.ms };
  }

  #see(entry: Entry): string {
    this.#values.set(entityTag(entry), valueIn(entry));
    return valueIn(entry);
  }
}
