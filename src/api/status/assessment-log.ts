import type { Notice } from '../../basics/notice.js';
import { type UnreadyReason, whyNotReady } from '../../gossip/state/node-state.js';
import { type Assessment, relevantNodes } from '../../operations/assessment.js';
import { isMissing } from '../../operations/node-facts.js';
import type { Ports } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import type { Core } from '../parts/core.js';
import { viewOf } from './cluster-view.js';
import { noticesOf } from './notices.js';
import { reportOf } from './own-report.js';
import { withoutQueueName } from './usage.js';

const LOOK_MS = 2000;
/** A look every 2 s would add a seventh to an idle node's CPU time. Changes without an event wait for this longer period. */
const CALM_LOOK_MS = 20_000;
/** How long a new node may be unready without a warning. Copying the data may take longer. */
const START_MS = 60_000;
/** The same, if it waits for its seeds or the nodes in its data directory. Somebody may have to start them. */
const ABSENT_MS = 4000;
/** The rate limit: `BURST` lines at once, and then one per `LINE_MS`. */
const BURST = 5;
const LINE_MS = 30_000;

const SEVERITY: Readonly<Record<Assessment['state'], number>> = {
  healthy: 0,
  degraded: 1,
  'not ready': 2,
  stalled: 2,
  'no quorum': 2,
  removed: 3,
};

const OWN_PROBLEMS = ['stalled', 'full', 'unwritable', 'lagging', 'blocked'] as const;

export interface Observation {
  readonly assessment: Assessment;
  readonly notices: readonly Notice[];
  /** A stable name for each problem. The assessment's text can't be compared, because it contains countdowns. */
  readonly causes: readonly string[];
  readonly unready: readonly UnreadyReason[];
  /** Whether the node waits for its seeds, or for the nodes that its data directory remembers. */
  readonly awaitsAbsent?: boolean;
}

/** Assesses the cluster without asking another node. Each node logs its own problems, such as full storage. */
export function observe(core: Core): Observation {
  const { contents, ...problems } = reportOf(core);
  const own = { ...problems, ...(contents && { contents: withoutQueueName(contents) }) };
  const view = viewOf(core, own, { answerOf: () => undefined });
  const { assessment, facts } = view;
  const unready = whyNotReady(core.state.now);
  const seen = { assessment, notices: noticesOf(core, view), unready };
  if (assessment.state === 'healthy') return { ...seen, causes: [] };
  const { cluster, awaitsSeeds } = core.state.now;
  const doubt = cluster === 'returning' || awaitsSeeds ? core.formation.doubt : undefined;
  if (doubt !== undefined) return { ...seen, causes: [...unready, doubt], awaitsAbsent: true };
  // These states hide the other nodes, so a change there would repeat the same line.
  const isAboutSelf = assessment.state !== 'degraded' && assessment.state !== 'no quorum';
  if (isAboutSelf) return { ...seen, causes: unready };
  const absent = relevantNodes(facts, core.cluster.quorums.replication)
    .filter((node) => isMissing(node) || node.state === 'suspect')
    .map(({ id, state }) => `${id} ${state}`);
  return { ...seen, causes: [...absent, ...OWN_PROBLEMS.filter((name) => own[name])] };
}

/**
 * Logs each change of the assessment, as a warning if it got worse. Logs each other warning once, when it appears.
 *
 * Every look compares the present with the last line, so a change that the rate limit holds back is logged later. A
 * change must last for two looks, because the voters need a moment to adjust whenever a node joins or leaves.
 */
export class AssessmentLog {
  readonly #ports: Pick<Ports, 'clock' | 'log'>;
  readonly #ticker: Ticker;
  /** When the node started, or was last seen copying its first data. */
  #progressMs: number;
  #logged: { readonly state: Assessment['state']; readonly causes: readonly string[] } = {
    state: 'healthy',
    causes: [],
  };
  /** The codes of the warnings that were logged, and still apply. */
  #warned: readonly string[] = [];
  #isStarting = true;
  #wasReady = false;
  #wasDifferent = false;
  #linesLeft = BURST;
  #calmUntilMs = Number.NEGATIVE_INFINITY;

  constructor(ports: Pick<Ports, 'clock' | 'log'>, read: () => Observation) {
    this.#ports = ports;
    this.#progressMs = ports.clock.monotonicMs();
    this.#ticker = new Ticker(ports.clock, LOOK_MS, () => {
      this.#linesLeft = Math.min(BURST, this.#linesLeft + LOOK_MS / LINE_MS);
      if (ports.clock.monotonicMs() >= this.#calmUntilMs) this.#look(read());
    });
  }

  start(): void {
    this.#ticker.start();
  }

  stop(): void {
    this.#ticker.stop();
  }

  /** Call this when the assessment may have changed. */
  wake(): void {
    this.#calmUntilMs = Number.NEGATIVE_INFINITY;
  }

  #look(now: Observation): void {
    this.#wasReady ||= now.unready.length === 0;
    this.#isStarting &&= this.#isNormalStart(now);
    if (this.#isStarting || now.unready.includes('draining') || now.unready.includes('moved')) return;
    const { state, causes } = this.#logged;
    const isDifferent = now.assessment.state !== state || now.causes.join('\n') !== causes.join('\n');
    const isDue = isDifferent && this.#wasDifferent && this.#linesLeft >= 1;
    this.#wasDifferent = isDifferent && !isDue;
    if (isDue) this.#write(now);
    this.#warn(now.notices.filter((notice) => !isAboutState(notice)));
    if (!isDifferent && state === 'healthy') this.#calmUntilMs = this.#ports.clock.monotonicMs() + CALM_LOOK_MS;
  }

  #isNormalStart({ assessment, unready, awaitsAbsent }: Observation): boolean {
    if (unready.length === 0) return false;
    const isCopying = assessment.state === 'not ready' && unready.join() === 'catching-up';
    if (isCopying) this.#progressMs = this.#ports.clock.monotonicMs();
    return this.#ports.clock.monotonicMs() - this.#progressMs < (awaitsAbsent ? ABSENT_MS : START_MS);
  }

  #warn(warnings: readonly Notice[]): void {
    this.#warned = this.#warned.filter((known) => warnings.some(({ code }) => code === known));
    for (const { code, message, command } of warnings) {
      // One line is kept for a change of the state.
      if (this.#warned.includes(code) || this.#linesLeft < 2) continue;
      this.#warned = [...this.#warned, code];
      this.#linesLeft--;
      this.#ports.log.warn(message, { code, ...(command && { command }) });
    }
  }

  #write({ assessment: { state, detail, advice }, notices, causes }: Observation): void {
    const before = this.#logged;
    const known = new Set(before.causes);
    const isWorse =
      state === before.state ? causes.some((cause) => !known.has(cause)) : SEVERITY[state] >= SEVERITY[before.state];
    this.#logged = { state, causes };
    this.#linesLeft--;
    const previous = before.state === 'healthy' && !this.#wasReady ? 'starting' : before.state;
    const command = notices.find((notice) => isAboutState(notice) && notice.command)?.command;
    const fields = { state, previous, ...(advice !== undefined && { advice }), ...(command && { command }) };
    this.#ports.log[isWorse ? 'warn' : 'info'](`status changed to ${state}: ${detail}`, fields);
  }
}

function isAboutState({ code, level }: Notice): boolean {
  return code === 'state' || level === 'advice';
}

export function assessmentLogOf(ports: Pick<Ports, 'clock' | 'log'>, core: Core): AssessmentLog {
  const log = new AssessmentLog(ports, () => observe(core));
  core.state.reconcilers.add(() => log.wake());
  return log;
}
