import type { Gossip } from '../gossip/gossip.js';
import { type Member, supports } from '../gossip/peers/member.js';
import type { Clock, Ports } from '../gossip/ports/ports.js';
import { backoffMs } from '../gossip/ports/timers.js';
import type { Uplink } from '../gossip/ports/uplink.js';
import type { ReplicaReply } from '../gossip/wire/requests.js';
import { VOTE_TIMEOUT_MS } from '../gossip/wire/votes.js';
import { featureFor, isJobOutcome, type JobCall, type JobOutcome, UNKNOWN } from './calls.js';
import type { Coordinator } from './coordinator.js';

/** A coordinator that has declined or failed is skipped for this long. By then the failure detector has an opinion. */
const SKIPPED_MS = 2000;
/** A coordinator has failed once this many requests for one call got no answer. */
const MAX_FAILURES = 2;
const PAUSE = { baseMs: 2, capMs: 200 } as const;

/** After an attempt with an unknown outcome, these outcomes no longer prove that nothing has changed. */
const UNCHANGED: ReadonlySet<JobOutcome['kind']> = new Set([
  'unmet',
  'declined',
  'undecided',
  'full',
  'overloaded',
  'outdated',
]);

/** After these outcomes, nothing has changed and another coordinator may do better. */
const ASK_NEXT: ReadonlySet<JobOutcome['kind']> = new Set(['declined', 'unsure', 'full']);

const WITHOUT_REPLY = {
  detached: { kind: 'declined', why: 'this node is not attached to a parent' },
  overloaded: { kind: 'declined', why: "too many calls are waiting for this node's parent" },
  unsupported: {
    kind: 'undecided',
    why: "this node's parent refused the call; upgrade it to 0.3.0 or later, and check that it is in the same enclave",
  },
  outdated: { kind: 'outdated', why: "this call needs release 0.4.0 on this node's parent" },
  unknown: UNKNOWN,
} as const;

/**
 * Brings a call to the coordinator, or to the parent if this node is attached. If that node declines, the next one is
 * asked. A call on a queue is also repeated after an unknown outcome, but an increment never is.
 */
export class Forwarding {
  readonly #ports: Pick<Ports, 'clock' | 'rng'>;
  readonly #clock: Clock;
  readonly #gossip: Gossip;
  readonly #coordinator: Coordinator;
  readonly #timeoutMs: number;
  /** Until when each member is skipped, in monotonic time. */
  readonly #skipped = new WeakMap<Member, number>();
  /** The serials of the open requests, lowest first. Bounded by the number of calls. */
  readonly #open = new Set<number>();
  #serials = 0;

  constructor(ports: Pick<Ports, 'clock' | 'rng'>, gossip: Gossip, coordinator: Coordinator, timeoutMs: number) {
    this.#ports = ports;
    this.#clock = ports.clock;
    this.#gossip = gossip;
    this.#coordinator = coordinator;
    this.#timeoutMs = timeoutMs;
  }

  /** Never rejects. */
  async send(call: JobCall): Promise<JobOutcome> {
    const deadlineMs = this.#clock.monotonicMs() + this.#timeoutMs;
    let mayHaveRun = false;
    for (let attempt = 0; ; attempt++) {
      const { uplink } = this.#gossip;
      const outcome = await (uplink ? this.#askParent(uplink, call) : this.#askVoters(call));
      const mayRetry = outcome.kind === 'declined' || (outcome.kind === 'unknown' && call.kind !== 'increment');
      if (!mayRetry || this.#clock.monotonicMs() >= deadlineMs)
        return mayHaveRun && UNCHANGED.has(outcome.kind) ? UNKNOWN : outcome;
      mayHaveRun ||= outcome.kind === 'unknown' && call.kind !== 'get';
      await this.#clock.sleep(backoffMs(this.#ports.rng, attempt, PAUSE));
    }
  }

  async #askParent(uplink: Uplink, call: JobCall): Promise<JobOutcome> {
    const reply = await uplink.job({ op: 'job', call }, featureFor(call));
    return typeof reply === 'string' ? WITHOUT_REPLY[reply] : this.#outcomeIn(reply);
  }

  /** If no voter can coordinate, as during an upgrade, this node does. */
  async #askVoters(call: JobCall): Promise<JobOutcome> {
    const feature = call.kind === 'aside' ? 'outcomes' : (featureFor(call) ?? 'jobs');
    for (const { member, instance } of this.#coordinator.candidates) {
      if (member !== undefined && this.#clock.monotonicMs() < (this.#skipped.get(member) ?? 0)) continue;
      if (member !== undefined && !supports(member, feature)) continue;
      const outcome = await (member ? this.#ask(member, instance, call) : this.#coordinator.run(call));
      if (!ASK_NEXT.has(outcome.kind)) return outcome;
    }
    const outcome = await this.#coordinator.run(call);
    return asLast(outcome);
  }

  async #ask(member: Member, to: string, call: JobCall): Promise<JobOutcome> {
    const serial = ++this.#serials;
    this.#open.add(serial);
    const outcome = await this.#poll(member, to, call, serial);
    this.#open.delete(serial);
    if (outcome === undefined || outcome.kind === 'declined')
      this.#skipped.set(member, this.#clock.monotonicMs() + SKIPPED_MS);
    return outcome ?? UNKNOWN;
  }

  /** Repeats the request until it has an outcome. Returns `undefined` if the member stops answering. */
  async #poll(member: Member, to: string, call: JobCall, serial: number): Promise<JobOutcome | undefined> {
    const deadlineMs = this.#clock.monotonicMs() + this.#timeoutMs + VOTE_TIMEOUT_MS;
    for (let failures = 0; failures < MAX_FAILURES && this.#clock.monotonicMs() < deadlineMs; ) {
      const [oldest = serial] = this.#open;
      const question = { op: 'job', call, ticket: { to, serial, oldest } } as const;
      const result = await this.#gossip.replicaClient.ask<'job'>(member, question, VOTE_TIMEOUT_MS);
      if (result.kind !== 'ok' || result.answer.instance !== to) failures++;
      else if (result.answer.outcome !== undefined) return this.#outcomeIn(result.answer);
    }
    return undefined;
  }

  /** Also stores what the call wrote, so that the client's next read on this node sees it. */
  #outcomeIn({ outcome, entry }: ReplicaReply<'job'>): JobOutcome {
    if (outcome === undefined || !isJobOutcome(outcome)) return UNKNOWN;
    if (entry !== undefined) this.#gossip.writer.keep(entry);
    return Object.assign(outcome, { entry });
  }
}

function asLast(outcome: JobOutcome): JobOutcome {
  return outcome.kind === 'declined' || outcome.kind === 'unsure' ? { kind: 'undecided', why: outcome.why } : outcome;
}
