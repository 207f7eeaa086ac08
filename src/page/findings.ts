import type { Overview, OverviewEnclave, OverviewNode } from '../node/http/overview-json.js';
import type { Cluster } from './cluster.js';
import { count, duration, names } from './format.js';

/** How full the store is before that is worth a word. */
const NEARLY_FULL = 0.9;

/** What the page has advice on. */
export type Topic = 'down' | 'slow' | 'alone' | 'adrift' | 'removed' | 'full' | 'silent' | 'other';

/** Something that a stranger should know of the cluster. */
export interface Finding {
  readonly tone: 'good' | 'warn' | 'bad';
  readonly text: string;
  /** What changes from second to second. It is shown after the text, and not read out again and again. */
  readonly time?: string;
  /** What to do about it. */
  readonly advice?: Topic;
}

const URGENCY = { bad: 0, warn: 1, good: 2 } as const;

/** Writes of the last minutes that did not end as their clients wished. */
export interface Recent {
  readonly pending: number;
  readonly refused: number;
}

/** What there is to say, in words, the worst first. There is always at least one finding. */
export function findingsOf(overview: Overview, cluster: Cluster, recent: Recent): readonly Finding[] {
  const [own, ...others] = overview.enclaves;
  const all = [
    own === undefined ? attachment(overview) : quorumFinding(overview, own),
    ...others.filter(({ live, quorum }) => live < quorum).map(lostEnclave),
    ...deadFindings(cluster),
    ...suspectFindings(cluster),
    ...adrift(cluster),
    ...otherClusters(overview),
    ...why(overview),
    ...unready(overview),
    ...writes(recent),
    ...storage(overview),
  ];
  const isWell = all.every(({ tone }) => tone === 'good') && overview.nodes.length > 1;
  const calm: readonly Finding[] = isWell ? [{ tone: 'good', text: allAnswer(cluster) }] : [];
  return [...calm, ...all].sort((a, b) => URGENCY[a.tone] - URGENCY[b.tone]);
}

function allAnswer({ substrates, transients }: Cluster): string {
  const live = substrates.filter(({ state }) => state === 'alive').length;
  const [first] = transients;
  const one = first?.parent === undefined ? '' : `, and ${first.id} is attached to ${first.parent}`;
  const attached = transients.length > 1 ? `, and ${transients.length} are attached to them` : one;
  return live === 2 ? `Both nodes answer${attached}.` : `All ${live} nodes answer${attached}.`;
}

/** A transient does not know who counts for a quorum, but whom it writes through. */
function attachment({ parent, writes: { waiting } }: Overview): Finding {
  if (parent !== null) return { tone: 'good', text: `What is written here goes through ${parent}.` };
  const time = waiting === 0 ? '.' : `: ${count(waiting)} so far.`;
  const text = 'This node is attached to nobody, and keeps what is written here until it is';
  return { tone: 'bad', text, time, advice: 'adrift' };
}

function quorumFinding({ nodes }: Overview, enclave: OverviewEnclave): Finding {
  if (nodes.some(({ self, state }) => self && state === 'removed')) {
    return {
      tone: 'bad',
      text: 'This node was removed from its cluster: it takes no writes, and has no values for clients.',
      advice: 'removed',
    };
  }
  const { live, replicas, quorum } = enclave;
  if (replicas === 1 && live === 1) {
    const text = nodes.length === 1 ? 'This node is alone' : 'This node is the only one of its enclave';
    return { tone: 'warn', text: `${text}: what is written here is nowhere else.`, advice: 'alone' };
  }
  const state = stateOf(enclave);
  if (live < quorum) {
    return { tone: 'bad', text: `Writes reach no quorum: ${state}. They are answered 202.`, advice: 'down' };
  }
  if (live === replicas) return { tone: 'good', text: `Writes reach their quorum: ${state}.` };
  if (live > quorum) return { tone: 'good', text: `Writes still reach their quorum: ${state}.` };
  const text = `Writes still reach their quorum: ${state}. One more loss, and they do not.`;
  return { tone: 'warn', text, advice: 'down' };
}

function stateOf({ live, replicas, quorum }: OverviewEnclave): string {
  const answer = `${live} of ${replicas} replicas ${live === 1 ? 'answers' : 'answer'}`;
  return `${answer}, ${quorum} ${quorum === 1 ? 'is' : 'are'} needed`;
}

function lostEnclave(enclave: OverviewEnclave): Finding {
  return { tone: 'bad', text: `Enclave ${enclave.name} has no quorum: ${stateOf(enclave)}.`, advice: 'down' };
}

function deadFindings({ substrates }: Cluster): readonly Finding[] {
  const dead = substrates.filter(({ state }) => state === 'dead');
  const [first] = dead;
  if (first === undefined) return [];
  if (dead.length > 1) return [{ tone: 'bad', text: `${idsOf(dead)} do not answer.`, advice: 'down' }];
  const { last_heard_ms: silentMs = first.since_ms ?? 0 } = first;
  return [{ tone: 'bad', text: `${first.id} has not answered`, time: ` for ${duration(silentMs)}.`, advice: 'down' }];
}

function suspectFindings({ substrates }: Cluster): readonly Finding[] {
  const suspects = substrates.filter(({ state }) => state === 'suspect');
  const [first] = suspects;
  if (first === undefined) return [];
  if (suspects.length > 1) {
    return [{ tone: 'warn', text: `${idsOf(suspects)} may be gone: they miss probes.`, advice: 'slow' }];
  }
  const { failed_probes: failed } = first;
  const probes = failed === 1 ? 'a probe' : `${failed} probes`;
  return [
    {
      tone: 'warn',
      text: `${first.id} may be gone`,
      time: failed === 0 ? '.' : `: it missed ${probes}.`,
      advice: 'slow',
    },
  ];
}

function adrift({ transients }: Cluster): readonly Finding[] {
  const lost = transients.filter(({ isAdrift, isSelf }) => isAdrift && !isSelf).map(({ id }) => id);
  if (lost.length === 0) return [];
  const [verb, it] = lost.length === 1 ? ['has', 'it was'] : ['have', 'they were'];
  return [{ tone: 'warn', text: `${names(lost)} ${verb} lost the node that ${it} attached to.`, advice: 'adrift' }];
}

function otherClusters({ other_clusters: others }: Overview): readonly Finding[] {
  return others.map(({ id, address }) => ({
    tone: 'warn',
    text: `${address} belongs to another cluster, ${id}. The two are kept separate.`,
    advice: 'other',
  }));
}

function why({ alone }: Overview): readonly Finding[] {
  if (alone === null) return [];
  return [{ tone: 'warn', text: `Nobody shares the data of this node: ${alone}.`, advice: 'alone' }];
}

function unready({ unready: details }: Overview): readonly Finding[] {
  if (details.length === 0) return [];
  return [{ tone: 'warn', text: 'This node is not ready: ', time: `${details.join('; ')}.`, advice: 'alone' }];
}

function writes({ pending, refused }: Recent): readonly Finding[] {
  const of = (number: number) => `${count(number)} recent ${number === 1 ? 'write' : 'writes'} here.`;
  const findings: readonly (Finding & { readonly number: number })[] = [
    {
      ...{ tone: 'bad', text: 'Some writes are refused for lack of storage or time: ', advice: 'full' },
      number: refused,
    },
    { tone: 'warn', text: 'Some writes found no quorum in time: ', advice: 'slow', number: pending },
  ];
  return findings
    .filter(({ number }) => number > 0)
    .map(({ number, ...finding }) => ({ ...finding, time: of(number) }));
}

function storage({ storage: { bytes, max_bytes: max } }: Overview): readonly Finding[] {
  if (max === null || bytes < max * NEARLY_FULL) return [];
  const time = `: ${Math.floor((100 * bytes) / max)} %.`;
  return [{ tone: 'warn', text: 'The storage of this node is nearly full', time, advice: 'full' }];
}

function idsOf(nodes: readonly OverviewNode[]): string {
  return names(nodes.map(({ id }) => id));
}
