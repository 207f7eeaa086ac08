import type { Overview, OverviewEnclave, OverviewNode } from '../node/http/overview-json.js';
import type { Cluster } from './cluster.js';
import { count, duration, names } from './format.js';

/** Fraction of the storage limit at which the page shows a warning. */
const NEARLY_FULL = 0.9;

/** Ids of the advice articles in page.html. */
export type Topic = 'down' | 'slow' | 'alone' | 'adrift' | 'removed' | 'full' | 'silent' | 'other';

/** One statement about the cluster's health, written for a reader who doesn't know the system. */
export interface Finding {
  readonly tone: 'good' | 'warn' | 'bad';
  readonly text: string;
  /** The part that changes every second. It is shown after `text`, but screen readers don't announce it. */
  readonly time?: string;
  /** The advice article to link to. */
  readonly advice?: Topic;
}

const URGENCY = { bad: 0, warn: 1, good: 2 } as const;

/** Number of writes in the last two minutes that missed their quorum or were rejected. */
export interface Recent {
  readonly pending: number;
  readonly refused: number;
}

/** Returns the findings, most severe first. There is always at least one. */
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
  const attached = transients.length > 1 ? `, and ${transients.length} more are attached to them` : one;
  return live === 2 ? `Both nodes are up${attached}.` : `All ${live} nodes are up${attached}.`;
}

/** A transient doesn't track the quorum; it only knows its parent. */
function attachment({ parent, parent_cut_off: isCutOff, writes: { waiting } }: Overview): Finding {
  if (isCutOff) {
    const text = `This node's parent, ${parent}, is cut off from the majority, so values may be out of date.`;
    return { tone: 'bad', text, advice: 'adrift' };
  }
  if (parent !== null) return { tone: 'good', text: `Writes to this node go through ${parent}.` };
  const time = waiting === 0 ? '.' : `: ${count(waiting)} so far.`;
  const text = 'This node has no parent and is queuing writes until it finds one';
  return { tone: 'bad', text, time, advice: 'adrift' };
}

function quorumFinding({ nodes }: Overview, enclave: OverviewEnclave): Finding {
  if (nodes.some(({ self, state }) => self && state === 'removed')) {
    return {
      tone: 'bad',
      text: 'This node was removed from its cluster. It does not accept writes or serve values.',
      advice: 'removed',
    };
  }
  const { live, replicas, quorum } = enclave;
  if (replicas === 1 && live === 1) {
    const text = nodes.length === 1 ? 'This node is alone' : 'This node is the only one in its enclave';
    return { tone: 'warn', text: `${text}, so its writes are not replicated.`, advice: 'alone' };
  }
  const state = stateOf(enclave);
  if (live < quorum) {
    return { tone: 'bad', text: `Writes cannot reach a quorum and return 202: ${state}.`, advice: 'down' };
  }
  if (live === replicas) return { tone: 'good', text: `Writes reach a quorum: ${state}.` };
  if (live > quorum) return { tone: 'good', text: `Writes still reach a quorum: ${state}.` };
  const text = `Writes still reach a quorum: ${state}. One more failure would break the quorum.`;
  return { tone: 'warn', text, advice: 'down' };
}

function stateOf({ live, replicas, quorum }: OverviewEnclave): string {
  const answer = `${live} of ${replicas} replicas ${live === 1 ? 'is up' : 'are up'}`;
  return `${answer} and ${quorum} ${quorum === 1 ? 'is' : 'are'} needed`;
}

function lostEnclave(enclave: OverviewEnclave): Finding {
  return { tone: 'bad', text: `Enclave ${enclave.name} has no quorum: ${stateOf(enclave)}.`, advice: 'down' };
}

function deadFindings({ substrates }: Cluster): readonly Finding[] {
  const dead = substrates.filter(({ state }) => state === 'dead');
  const [first] = dead;
  if (first === undefined) return [];
  if (dead.length > 1) return [{ tone: 'bad', text: `${idsOf(dead)} are not responding.`, advice: 'down' }];
  const { last_heard_ms: silentMs = first.since_ms ?? 0 } = first;
  return [{ tone: 'bad', text: `${first.id} has not responded`, time: ` for ${duration(silentMs)}.`, advice: 'down' }];
}

function suspectFindings({ substrates }: Cluster): readonly Finding[] {
  const suspects = substrates.filter(({ state }) => state === 'suspect');
  const [first] = suspects;
  if (first === undefined) return [];
  if (suspects.length > 1) {
    return [{ tone: 'warn', text: `${idsOf(suspects)} may be down: they are not answering probes.`, advice: 'slow' }];
  }
  const { failed_probes: failed } = first;
  const probes = failed === 1 ? 'a probe' : `${failed} probes`;
  return [
    {
      tone: 'warn',
      text: `${first.id} may be down`,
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
    text: `${address} belongs to another cluster (${id}). The two clusters are kept separate.`,
    advice: 'other',
  }));
}

function why({ alone }: Overview): readonly Finding[] {
  if (alone === null) return [];
  return [{ tone: 'warn', text: `This node has no peer to replicate to: ${alone}.`, advice: 'alone' }];
}

function unready({ unready: details }: Overview): readonly Finding[] {
  if (details.length === 0) return [];
  return [{ tone: 'warn', text: 'This node is not ready: ', time: `${details.join('; ')}.`, advice: 'alone' }];
}

function writes({ pending, refused }: Recent): readonly Finding[] {
  const of = (number: number) => `${count(number)} recently on this node.`;
  const findings: readonly (Finding & { readonly number: number })[] = [
    {
      ...{ tone: 'bad', text: 'Some writes were rejected because the node is full or overloaded: ', advice: 'full' },
      number: refused,
    },
    { tone: 'warn', text: 'Some writes did not reach a quorum in time: ', advice: 'slow', number: pending },
  ];
  return findings
    .filter(({ number }) => number > 0)
    .map(({ number, ...finding }) => ({ ...finding, time: of(number) }));
}

function storage({ storage: { bytes, max_bytes: max } }: Overview): readonly Finding[] {
  if (max === null || bytes < max * NEARLY_FULL) return [];
  const time = `: ${Math.floor((100 * bytes) / max)} %.`;
  return [{ tone: 'warn', text: "This node's storage is nearly full", time, advice: 'full' }];
}

function idsOf(nodes: readonly OverviewNode[]): string {
  return names(nodes.map(({ id }) => id));
}
