import type { Member } from '../../gossip/peers/member.js';
import { backoffMs } from '../../ports/backoff.js';
import { within } from '../../ports/timers.js';
import type { Uplink } from '../../ports/uplink.js';
import { isTimed, type JobCall, type JobOutcome, OVERLOADED, probeOf, UNKNOWN } from '../calls.js';
import type { JobParts } from '../cluster-for-jobs.js';
import { decodeOutcome } from './call-batch.js';
import type { Coordinator } from './coordinator.js';
import { CoordinatorLink, type LinkParts, REPLY_MS } from './coordinator-link.js';
import { asRepeat, IncrementIds } from './increment-ids.js';

const PAUSE = { baseMs: 2, capMs: 200 } as const;
/** The time limit for an attempt through the parent. */
const LONG_WINDOW_MS = 1000;

/** After an attempt with an unknown outcome, these outcomes no longer prove that nothing has changed. */
const UNCHANGED: ReadonlySet<JobOutcome['kind']> = new Set([
  'unmet',
  'declined',
  'undecided',
  'full',
  'overloaded',
  'late',
]);

/** After these outcomes, nothing has changed and another coordinator may do better. */
const ASK_NEXT: ReadonlySet<JobOutcome['kind']> = new Set(['declined', 'unsure', 'full']);

/** After these outcomes, the call is tried again while it has time. */
const REPEATED: ReadonlySet<JobOutcome['kind']> = new Set(['declined', 'late', 'unknown']);

const READS: ReadonlySet<JobCall['kind']> = new Set(['get', 'stats', 'tasks', 'aside', 'queues']);

const WITHOUT_REPLY = {
  detached: { kind: 'declined', why: 'this node is not attached to a parent' },
  overloaded: { kind: 'declined', why: "too many calls are waiting for this node's parent" },
  unsupported: {
    kind: 'undecided',
    why: "this node's parent refused the call; check that it runs repram-node and is in the same enclave",
  },
  unknown: UNKNOWN,
} as const;

/** One call on its way through the coordinators. */
interface Journey {
  call: JobCall;
  /** The cluster time before the first attempt. */
  readonly sinceMs: number;
  /** What a coordinator that has fallen silent may still answer. */
  abandoned: Promise<JobOutcome> | undefined;
  /** The least time that the next attempt gets. It grows when an attempt misses its deadline. */
  windowMs: number;
  mayHaveRun: boolean;
}

/**
 * Brings a call to the coordinator, or to the parent if this node is attached. If that node declines, the next one is
 * asked. A call is also repeated after silence or an unknown outcome. Each attempt has a deadline, which must pass
 * before the call is repeated.
 */
export class Forwarding {
  readonly #parts: JobParts;
  readonly #coordinator: Coordinator;
  readonly #linkParts: LinkParts;
  readonly #ids: IncrementIds;
  readonly #links = new WeakMap<Member, CoordinatorLink>();

  constructor(parts: JobParts, coordinator: Coordinator, timeoutMs: number) {
    this.#parts = parts;
    this.#coordinator = coordinator;
    const { clock, self } = parts;
    const { replicaClient: client, latency } = parts.cluster;
    this.#ids = new IncrementIds(self.instance);
    this.#linkParts = { clock, client, latency, timeoutMs, probe: probeOf(self.instance), serials: 0 };
  }

  /** Never rejects. */
  async send(call: JobCall): Promise<JobOutcome> {
    const { clock, rng } = this.#parts;
    const deadlineMs = clock.monotonicMs() + this.#linkParts.timeoutMs;
    const journey: Journey = {
      // Even this node's own vote can have an unknown outcome, if it falls behind in a race.
      call: call.kind === 'increment' ? this.#ids.addTo(call) : call,
      sinceMs: clock.clusterMs(),
      abandoned: undefined,
      windowMs: 0,
      mayHaveRun: false,
    };
    for (let attempt = 0; ; attempt++) {
      const outcome = await this.#attempt(journey);
      const isPast = isTimed(call) && clock.isPast(call.untilMs);
      if (!REPEATED.has(outcome.kind) || isPast || clock.monotonicMs() >= deadlineMs)
        return this.#verdict(journey, outcome, isPast);
      if (outcome.kind === 'unknown') {
        journey.mayHaveRun = !READS.has(call.kind);
        journey.call = asRepeat(journey.call, journey.sinceMs);
      }
      await clock.sleep(backoffMs(rng, attempt, PAUSE));
    }
  }

  #attempt(journey: Journey): Promise<JobOutcome> {
    const { parent } = this.#parts.cluster.calls.backend;
    if (parent === undefined) return this.#askVoters(journey);
    return this.#withDeadline(journey, LONG_WINDOW_MS, (call) => this.#askParent(parent, call));
  }

  /** @param isPast whether the caller's own deadline has passed. An attempt's deadline may end earlier */
  #verdict(journey: Journey, outcome: JobOutcome, isPast: boolean): JobOutcome | Promise<JobOutcome> {
    if (journey.mayHaveRun && UNCHANGED.has(outcome.kind)) return this.#abandonedOutcome(journey);
    if (journey.mayHaveRun && outcome.kind === 'list')
      return { kind: 'list', outcomes: outcome.outcomes.map((each) => (UNCHANGED.has(each.kind) ? UNKNOWN : each)) };
    return outcome.kind === 'late' && !isPast ? OVERLOADED : outcome;
  }

  /** Makes one attempt on another node. If its outcome is unknown, this returns only after its deadline. */
  async #withDeadline(
    journey: Journey,
    windowMs: number,
    ask: (call: JobCall) => Promise<JobOutcome>,
  ): Promise<JobOutcome> {
    const { call } = journey;
    const { clock } = this.#parts;
    if (!isTimed(call)) return ask(call);
    const startMs = clock.monotonicMs();
    const ownMs = clock.clusterMs() + Math.ceil(Math.max(windowMs, journey.windowMs));
    const untilMs = Math.min(ownMs, call.untilMs ?? ownMs);
    const outcome = await ask({ ...call, untilMs });
    if (outcome.kind === 'late') journey.windowMs = 2 * (clock.monotonicMs() - startMs);
    // A timer can fire a millisecond early.
    if (outcome.kind === 'unknown' && !clock.isPast(untilMs)) await clock.sleep(untilMs + 2 - clock.clusterMs());
    return outcome;
  }

  /** A coordinator that was only slow may have done what the next one found nothing to do for. */
  async #abandonedOutcome({ abandoned }: Journey): Promise<JobOutcome> {
    const outcome = abandoned && (await within(this.#parts.clock, abandoned, REPLY_MS));
    return outcome?.kind === 'ok' ? outcome : UNKNOWN;
  }

  async #askParent(parent: Pick<Uplink, 'job'>, call: JobCall): Promise<JobOutcome> {
    const reply = await parent.job({ op: 'job', call });
    return typeof reply === 'string' ? WITHOUT_REPLY[reply] : this.#kept(decodeOutcome(reply));
  }

  /** If no voter can coordinate, this node does. */
  async #askVoters(journey: Journey): Promise<JobOutcome> {
    const { call } = journey;
    const candidates = this.#coordinator.candidatesFor(call);
    const own =
      call.kind === 'increment' &&
      !this.#coordinator.counters.isShared(call, candidates.length) &&
      candidates.find(({ member }) => !member);
    for (const { member, instance } of own ? [own, ...candidates] : candidates) {
      const asked = member ? this.#ask(member, instance, journey) : this.#coordinator.run(journey.call);
      const outcome = asked && (await asked);
      if (outcome && !ASK_NEXT.has(outcome.kind)) return outcome;
    }
    return asLast(await this.#coordinator.run(journey.call));
  }

  /** Returns `undefined` if the member is avoided. */
  #ask(member: Member, instance: string, journey: Journey): Promise<JobOutcome> | undefined {
    const link = this.#linkTo(member, instance);
    if (!link.check()) return undefined;
    return this.#withDeadline(journey, link.windowMs, (timed) => this.#askUntilSilent(link, timed, journey));
  }

  #askUntilSilent(link: CoordinatorLink, call: JobCall, journey: Journey): Promise<JobOutcome> {
    return new Promise((resolve) => {
      const asked: Promise<JobOutcome> = link.ask(call, () => {
        journey.abandoned = asked;
        void asked.then((outcome) => this.#giveBack(call, outcome));
        resolve(UNKNOWN);
      });
      void asked.then((outcome) => resolve(this.#kept(outcome)));
    });
  }

  /** Returns a task that arrived too late for its take. The fence protects a lease that a repeated take has picked up. */
  #giveBack(call: JobCall, outcome: JobOutcome): void {
    if (call.kind === 'list' && outcome.kind === 'list')
      for (const [at, each] of call.calls.entries()) this.#giveBack(each, outcome.outcomes[at] ?? UNKNOWN);
    if (call.kind !== 'take' || outcome.kind !== 'leased' || !outcome.isNew) return;
    const { queue, leaseId } = call;
    void this.send({ kind: 'postpone', queue, id: outcome.id, leaseId, delayMs: 0, fence: outcome.fence });
  }

  #linkTo(member: Member, instance: string): CoordinatorLink {
    const known = this.#links.get(member);
    if (known?.instance === instance) return known;
    const link = new CoordinatorLink(this.#linkParts, member, instance);
    this.#links.set(member, link);
    return link;
  }

  /** Stores what the call wrote, so that the client's next read on this node sees it. */
  #kept(outcome: JobOutcome): JobOutcome {
    if (outcome.entry !== undefined) this.#parts.cluster.writer.keep(outcome.entry);
    return outcome;
  }
}

function asLast(outcome: JobOutcome): JobOutcome {
  return outcome.kind === 'declined' || outcome.kind === 'unsure' ? { kind: 'undecided', why: outcome.why } : outcome;
}
