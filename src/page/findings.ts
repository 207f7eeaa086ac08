import type { Overview, OverviewNode } from '../api/status/overview-json.js';
import type { Notice } from '../basics/notice.js';
import { naming } from '../basics/text.js';
import type { ProblemKind } from '../operations/advice.js';
import type { Assessment } from '../operations/assessment.js';
import { type DisplayedCluster, NEARLY_FULL, nodesWith } from './cluster.js';
import { count, duration, names } from './format.js';

/** Ids of the advice articles in page.html. */
export type Topic =
  | 'down'
  | 'lost'
  | 'roots'
  | 'slow'
  | 'alone'
  | 'adrift'
  | 'removed'
  | 'full'
  | 'blocked'
  | 'loss'
  | 'rejected'
  | 'silent'
  | 'other';

/** One statement about the cluster's health, written for a reader who doesn't know the system. */
export interface HealthFinding {
  readonly tone: 'good' | 'warn' | 'bad';
  readonly text: string;
  /** The part that changes every second. It is shown after `text`, but screen readers don't announce it. */
  readonly time?: string;
  /** The advice article to link to. */
  readonly advice?: Topic;
  /** The notice that this finding shows, for its command. */
  readonly notice?: Notice;
}

const URGENCY = { bad: 0, warn: 1, good: 2 } as const;

/** Number of writes in the last two minutes that missed their quorum or were rejected. */
export interface Recent {
  readonly pending: number;
  readonly refused: number;
}

/** Returns the findings, most severe first. There is always at least one. */
export function findingsOf(overview: Overview, cluster: DisplayedCluster, recent: Recent): readonly HealthFinding[] {
  const isHealthy = overview.assessment.state === 'healthy' && overview.role === 'substrate';
  const { notices } = overview;
  const state = notices.find(({ code }) => code === 'state');
  const others = notices.filter((notice) => notice !== state).map(noticeFinding);
  const failures = failedWrites(overview, recent);
  const hasRecovered = overview.assessment.state === 'healthy';
  const all = [
    { ...headline(overview.assessment, others), ...(state && { notice: state }) },
    // If the cluster is healthy, the missing nodes are volunteers.
    ...(isHealthy ? [] : deadFindings(cluster)),
    ...deadMembers(overview, cluster),
    ...margin(overview),
    ...attached(cluster),
    ...(isHealthy ? [] : suspectFindings(cluster)),
    ...adrift(cluster),
    ...why(overview),
    ...(hasRecovered ? [] : failures),
    ...storage(overview),
  ];
  // Notices are too long for a headline, so they follow it.
  const sorted = all.sort((a, b) => URGENCY[a.tone] - URGENCY[b.tone]);
  // Past failures never replace the headline of a healthy cluster, so that the page agrees with `status`.
  const past = hasRecovered ? failures.map((finding): HealthFinding => ({ ...finding, tone: 'warn' })) : [];
  return [...sorted.slice(0, 1), ...others, ...sorted.slice(1), ...past, ...zoneFindings(overview)];
}

/** A message may start with a node id, so it isn't capitalised. It may contain a countdown, so it counts as `time`. */
function noticeFinding(notice: Notice): HealthFinding {
  const { code, level, message } = notice;
  const advice = WARNING_TOPICS[code];
  const tone = level === 'error' ? 'bad' : 'warn';
  return { tone, text: `${capitalised(level)}: `, time: `${message}.`, notice, ...(advice && { advice }) };
}

/** This is only advice, so it comes last and never replaces the headline. */
function zoneFindings({ zones }: Overview): readonly HealthFinding[] {
  if (zones === undefined) return [];
  const sentences = [zones.detail, zones.advice].flatMap((text) => (text ? `${capitalised(text)}.` : []));
  return [{ tone: zones.survives ? 'good' : 'warn', text: sentences.join(' ') }];
}

function capitalised(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Healing has no article, because the one on missing nodes advises a removal, which would race with it. */
const TOPICS: Readonly<Partial<Record<ProblemKind | Assessment['state'], Topic>>> = {
  'no parent': 'adrift',
  'majority lost': 'lost',
  blocked: 'blocked',
  roots: 'roots',
  down: 'down',
  full: 'full',
  stalling: 'slow',
  stalled: 'slow',
  'not ready': 'alone',
  removed: 'removed',
};

const WARNING_TOPICS: Readonly<Record<string, Topic>> = { rejected: 'rejected', loss: 'loss', other_cluster: 'other' };

/** Shows the node's assessment in the same words as `repram-node status`. */
function headline({ state, detail, problem, blocked }: Assessment, warnings: readonly HealthFinding[]): HealthFinding {
  if (state === 'healthy' && warnings.length > 0) {
    const tone = warnings.some(({ tone }) => tone === 'bad') ? 'bad' : 'warn';
    return {
      tone,
      text: `Healthy, with ${warnings.length === 1 ? 'a warning' : `${warnings.length} warnings`}: ${detail}.`,
    };
  }
  const title = capitalised(state);
  const advice = TOPICS[problem ?? state];
  // These details contain counters, which a screen reader would announce on every change.
  const words =
    blocked || state === 'not ready' ? { text: `${title}: `, time: `${detail}.` } : { text: `${title}: ${detail}.` };
  return { tone: state === 'healthy' ? 'good' : 'bad', ...words, ...(advice && { advice }) };
}

/** Says how many more failures this node's enclave can survive. A transient only knows its queue. */
function margin({
  node_id: id,
  enclaves: [own],
  voters,
  nodes,
  assessment,
  parent,
  writes: { waiting },
}: Overview): readonly HealthFinding[] {
  if (own === undefined) {
    const isQueuing = parent === null && waiting > 0;
    return isQueuing ? [{ tone: 'warn', text: 'Queued writes: ', time: `${count(waiting)} so far.` }] : [];
  }
  if (assessment.state === 'removed') return [];
  const { live, replicas, quorum } = own;
  if (replicas === 1 && live === 1) {
    const text = nodes.length === 1 ? `${id} is alone` : `${id} is the only node in its enclave`;
    return [{ tone: 'warn', text: `${text}, so its writes are not replicated.`, advice: 'alone' }];
  }
  if (voters === undefined) return replicaMargin(own);
  return [voterMargin(voters), ...(quorum === voters.needed ? [] : replicaMargin(own))];
}

function voterMargin({ total, live, needed, may_fail: mayFail }: NonNullable<Overview['voters']>): HealthFinding {
  const text = `${live} of ${total} ${total === 1 ? 'voter' : 'voters'} ${live === 1 ? 'is' : 'are'} up, and a majority is ${needed}.`;
  if (mayFail > 0) return { tone: 'good', text: `${text} Up to ${mayFail}${live < total ? ' more' : ''} may fail.` };
  return { tone: live === total ? 'good' : 'warn', text: live < needed ? text : `${text} None may fail.` };
}

function replicaMargin({ live, replicas, quorum }: Overview['enclaves'][number]): readonly HealthFinding[] {
  const text = `${live} of ${replicas} replicas ${live === 1 ? 'is' : 'are'} up, and a write needs ${quorum}.`;
  if (live === replicas || live > quorum) return [{ tone: 'good', text }];
  return [{ tone: 'warn', text: live < quorum ? text : `${text} One more failure would break the quorum.` }];
}

function attached({ transients }: DisplayedCluster): readonly HealthFinding[] {
  const settled = transients.filter(({ isAdrift, isSelf }) => !isAdrift && !isSelf);
  const [first] = settled;
  if (first === undefined) return [];
  const text =
    settled.length > 1 ? `${settled.length} more nodes are attached.` : `${first.id} is attached to ${first.parent}.`;
  return [{ tone: 'good', text }];
}

function deadFindings({ substrates }: DisplayedCluster): readonly HealthFinding[] {
  const dead = substrates.filter(({ state }) => state === 'dead');
  const [first] = dead;
  const silentMs = first?.last_heard_ms ?? first?.since_ms;
  // The headline already names the dead nodes, so only the time is news.
  if (first === undefined || dead.length > 1 || silentMs === undefined) return [];
  return [{ tone: 'warn', text: `${first.id} has not responded`, time: ` for ${duration(silentMs)}.` }];
}

/** An attached node's assessment covers only its own link, so it names no dead member. */
function deadMembers({ role }: Overview, { substrates }: DisplayedCluster): readonly HealthFinding[] {
  const dead = substrates.filter(({ state }) => state === 'dead');
  if (role !== 'transient' || dead.length === 0) return [];
  const text = `${idsOf(dead)} ${dead.length === 1 ? 'is' : 'are'} down. A member's page says what to do.`;
  return [{ tone: 'warn', text }];
}

function suspectFindings({ substrates }: DisplayedCluster): readonly HealthFinding[] {
  const suspects = substrates.filter(({ state }) => state === 'suspect');
  const [first] = suspects;
  if (first === undefined) return [];
  if (suspects.length > 1) {
    return [{ tone: 'warn', text: `${idsOf(suspects)} may be down: they are not answering probes.`, advice: 'slow' }];
  }
  const { failed_probes: failed } = first;
  const probes = failed === 1 ? 'a probe' : `${failed} probes`;
  const time = failed === 0 ? '.' : `: it missed ${probes}.`;
  return [{ tone: 'warn', text: `${first.id} may be down`, time, advice: 'slow' }];
}

function adrift({ transients }: DisplayedCluster): readonly HealthFinding[] {
  const lost = transients.filter(({ isAdrift, isSelf }) => isAdrift && !isSelf).map(({ id }) => id);
  if (lost.length === 0) return [];
  const [verb, it] = lost.length === 1 ? ['has', 'it was'] : ['have', 'they were'];
  return [{ tone: 'warn', text: `${names(lost)} ${verb} lost the node that ${it} attached to.`, advice: 'adrift' }];
}

function why({ node_id: id, alone }: Overview): readonly HealthFinding[] {
  if (alone === null) return [];
  return [{ tone: 'warn', text: `${id} has no peer to replicate to: ${naming(id, alone)}.`, advice: 'alone' }];
}

function failedWrites({ node_id: id }: Overview, { pending, refused }: Recent): readonly HealthFinding[] {
  const ifAny = (number: number, finding: HealthFinding) =>
    number > 0 ? [{ ...finding, time: `${count(number)} recently on ${id}.` }] : [];
  const rejected = 'Some writes were rejected because the node was full or overloaded: ';
  return [
    ...ifAny(refused, { tone: 'bad', text: rejected, advice: 'full' }),
    ...ifAny(pending, { tone: 'warn', text: 'Some writes did not reach a quorum in time: ', advice: 'slow' }),
  ];
}

function storage({ node_id: id, storage: { bytes, max_bytes: max }, nodes }: Overview): readonly HealthFinding[] {
  if (nodesWith('full', nodes).some(({ self }) => self))
    return [{ tone: 'warn', text: `${id}'s storage is full.`, advice: 'full' }];
  if (max === null || bytes < max * NEARLY_FULL) return [];
  const time = `: ${Math.floor((100 * bytes) / max)} %.`;
  return [{ tone: 'warn', text: `${id}'s storage is nearly full`, time, advice: 'full' }];
}

function idsOf(nodes: readonly OverviewNode[]): string {
  return names(nodes.map(({ id }) => id));
}
