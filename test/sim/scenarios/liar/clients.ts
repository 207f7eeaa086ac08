import { readinessOf } from '../../../../src/api/status/readiness.js';
import { majorityOf } from '../../../../src/basics/majority.js';
import type { Rng } from '../../../../src/ports/ports.js';
import { IF_ABSENT } from '../../../../src/wire/conditional-change.js';
import { INVARIANTS } from '../../oracle/invariant.js';
import { textOf, type WriteOperation } from '../../world/host.js';
import type { SimNode } from '../../world/node.js';
import type { WorldObserver } from '../../world/observer.js';
import { serve } from '../jobs/callers.js';
import type { OpenNetwork } from '../open-network/network.js';
import { arrivalMs, pick } from '../random.js';
import { COUNTER, LOCK, NOTES } from './inventions.js';
import type { RootChecks } from './root-checks.js';

const VISITS_PER_SECOND = 2;
const NOTE_TTL_S = 86_400;
const LOCK_TTL_S = 2;
/** How much earlier a copy may expire. A message counts as older if the receiver's cluster time is ahead. */
const SLACK_MS = 10_000;
/** A call that needs a coordinator or a parent may fail for this long, because that node may have crashed. */
const RETRY_FOR_MS = 30_000;
const RETRY_MS = 1000;
const REPAIR_MS = 60_000;

/** Honest clients that write, read, lock and count through any ready node, and check what the roots store. */
export class Clients implements WorldObserver {
  readonly #network: OpenNetwork;
  readonly #roots: RootChecks;
  readonly #rng: Rng;
  /** Each note and the root processes that have stored it, by key. Bounded by the length of the run. */
  readonly #notes = new Map<string, { readonly write: WriteOperation; readonly holders: Set<SimNode> }>();
  readonly #confirmed: WriteOperation[] = [];
  #isRunning = true;
  #heldUntilMs = 0;
  #retriedMs = 0;

  constructor(network: OpenNetwork, roots: RootChecks) {
    this.#network = network;
    this.#roots = roots;
    this.#rng = network.world.fork('clients');
    network.world.observe(this);
    this.#visit();
  }

  writing(write: WriteOperation): void {
    this.#notes.set(write.key, { write, holders: new Set() });
  }

  stored(node: SimNode, { key }: { readonly key: string }, outcome: string): void {
    const note = this.#notes.get(key);
    if (note === undefined || !this.#network.roots.includes(node) || outcome === 'stale') return;
    note.holders.add(node);
    this.#checkCopy(node, note.write);
  }

  wrote(write: WriteOperation): void {
    const { key, host, status } = write;
    if (status !== 201) return this.#failed(host as SimNode, `the write of ${key} got ${status}`);
    this.#network.world.count('writes that got 201');
    this.#confirmed.push(write);
    const holders = this.#notes.get(key)?.holders.size ?? 0;
    if (holders < majorityOf(this.#roots.serving.length))
      this.#network.fail(INVARIANTS.rootsHold, `${host.id} confirmed ${key}, which ${holders} roots have`);
  }

  /** Stops the clients, waits for their calls and for repair, and checks that every root has every confirmed note. */
  async finish(): Promise<void> {
    const { world } = this.#network;
    this.#isRunning = false;
    const hasAll = (root: SimNode): boolean => this.#confirmed.every(({ key }) => root.get(key) !== undefined);
    for (let waitedMs = 0; waitedMs < REPAIR_MS; waitedMs += RETRY_MS) {
      await world.run(RETRY_MS);
      if (world.elapsedMs > this.#retriedMs + 2 * RETRY_MS && this.#roots.serving.every(hasAll)) break;
    }
    for (const root of this.#roots.serving) for (const write of this.#confirmed) this.#checkCopy(root, write);
    await world.run(0);
  }

  #checkCopy(root: SimNode, { key, value, host, invokedMs, ttlSeconds }: WriteOperation): void {
    const { clock, store } = root.core;
    const entry = store.get(key);
    const leftMs = entry === undefined ? 0 : entry.expiresAtMs - clock.nowMs();
    const dueMs = invokedMs + 1000 * ttlSeconds - this.#network.world.trueMs;
    if (entry !== undefined && textOf(entry.bytes) === value && leftMs >= dueMs - SLACK_MS) return;
    const found = entry === undefined ? 'nothing' : `"${textOf(entry.bytes)}" for ${leftMs} ms`;
    const summary = `${root.id} has ${found} under ${key}, which ${host.id} wrote for another ${Math.round(dueMs)} ms`;
    this.#network.fail(INVARIANTS.rootsKeepValues, summary);
  }

  #visit(): void {
    const { world } = this.#network;
    world.after(arrivalMs(this.#rng, VISITS_PER_SECOND), () => {
      if (!this.#isRunning) return;
      const node = pick(this.#rng, [...world.nodes, ...this.#roots.serving]);
      if (node !== undefined && readinessOf(node.core).ready) {
        // A transient grants no more than its parent does.
        const ttlSeconds = Math.min(NOTE_TTL_S, node.core.ttl.maxSeconds);
        world.clients.put(node, `${NOTES}${world.clients.writes.size + 1}`, ttlSeconds);
        const call = pick(this.#rng, [this.#lock, this.#count, this.#read]);
        if (call !== undefined) this.#insist(node, () => call(node), world.elapsedMs + RETRY_FOR_MS);
      }
      this.#visit();
    });
  }

  /** @param call resolves with a description if it has failed */
  #insist(node: SimNode, call: () => Promise<string | undefined>, untilMs: number): void {
    const { world } = this.#network;
    node.process.input(async () => {
      const failure = await call();
      if (failure === undefined) return;
      this.#retriedMs = world.elapsedMs;
      if (world.elapsedMs < untilMs) world.after(RETRY_MS, () => this.#insist(node, call, untilMs));
      else this.#failed(node, failure);
    });
  }

  #failed(node: SimNode, summary: string): void {
    if (node.isLeaving) return;
    const isRoot = this.#network.roots.includes(node);
    this.#network.fail(isRoot ? INVARIANTS.openWrites : INVARIANTS.volunteersServe, `through ${node.id}, ${summary}`);
  }

  readonly #lock = async (node: SimNode): Promise<string | undefined> => {
    const network = this.#network;
    const { world } = network;
    const untilMs = world.elapsedMs + 1000 * LOCK_TTL_S;
    const value = { bytes: Buffer.from(node.id), ttlSeconds: LOCK_TTL_S };
    const outcome = await node.change({ key: LOCK, condition: IF_ABSENT, value });
    if (outcome?.kind === 'unmet' && (outcome.present?.ttlSeconds ?? 0) <= LOCK_TTL_S) return undefined;
    if (outcome?.kind !== 'written') return `a claim ended as ${JSON.stringify(outcome)}`;
    world.count('locks granted');
    const leadMs = Math.round(outcome.entry.version.ms - world.trueMs);
    if (Math.abs(leadMs) > this.#roots.allowedLeadMs + SLACK_MS)
      network.fail(INVARIANTS.rootsKeepTime, `${node.id} issued a fencing number that is ${leadMs} ms ahead`);
    if (world.elapsedMs < Math.min(untilMs, this.#heldUntilMs))
      network.fail(INVARIANTS.oneHolder, `${node.id} granted the lock while it was held`);
    this.#heldUntilMs = Math.max(untilMs, this.#heldUntilMs);
    return undefined;
  };

  readonly #count = async (node: SimNode): Promise<string | undefined> => {
    const { outcome } = await serve(node, { kind: 'increment', key: COUNTER, steps: [{ by: 1, ttlSeconds: 600 }] });
    return outcome.kind === 'counted' ? undefined : `an increment ended as ${JSON.stringify(outcome)}`;
  };

  readonly #read = async (node: SimNode): Promise<string | undefined> => {
    const write = this.#confirmed.at(-1);
    if (write === undefined) return undefined;
    const outcome = await node.readOnQuorum(write.key);
    const found = outcome.kind === 'found' ? textOf(outcome.entry.bytes) : outcome.kind;
    return found === write.value ? undefined : `a quorum read of ${write.key} returned ${found}`;
  };
}
