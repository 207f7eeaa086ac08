import { formatHostPort } from '../basics/address.js';
import { shellWord } from '../basics/notice.js';
import { RETURN_MS } from '../gossip/formation/places.js';
import type { Operation } from '../wire/message.js';
import { votersFor } from '../wire/voter-list.js';
import { assess, relevantNodes } from './assessment.js';
import { slotObjection } from './child-slots.js';
import { PAUSE } from './healing/cluster-groups.js';
import { sizeText } from './migration/progress.js';
import { byEnclave } from './node-facts.js';
import type { NodeReport } from './operations.js';
import { MAX_REASON_LENGTH, restartObjection } from './rejected-files.js';
import { oldRootsNote, rootChangeObjection } from './root-change.js';

/** Whether it is safe to stop the next node in a rolling update. `detail` explains why, in one line. */
export interface NextAnswer {
  readonly ok: boolean;
  readonly detail: string;
  /** A command that `detail` advises for this node. */
  readonly command?: string;
}

/**
 * Decides whether a rolling update may stop the next node. That is safe if the cluster is healthy, every node answers,
 * knows all the others, has room for the data and could start again, every voter can vote, and no operation is running.
 * Each node's children must also fit on the others. Volunteers that don't vote are ignored.
 *
 * @param known all nodes known to the reporting node, including itself
 */
export function nextNode(
  known: readonly NodeReport[],
  operations: readonly Operation[],
  replication: number,
): NextAnswer {
  const nodes = relevantNodes(known, replication);
  // Full storage must not block the update, because raising the limit takes a restart.
  // Single blocked keys don't either, because a restarted node learns which they are.
  // Nor do upstream nodes, because the update may replace them. `votersObjection` checks who can vote.
  const facts = nodes.map((node) => {
    const { blocked, voters } = node.answer ?? {};
    return {
      ...node,
      isUpstream: false,
      answer: {
        ...node.answer,
        full: false,
        blocked: blocked?.keys === undefined ? blocked : undefined,
        ...(voters && { voters: { ...voters, canVote: true } }),
      },
    };
  });
  const { state, detail, advice, tips } = assess(facts, replication);
  const attached = nodes.find(({ isSelf, answer }) => isSelf && answer?.role === 'transient');
  if (attached !== undefined && state !== 'stalled') {
    return { ok: false, detail: `${attached.id} is an attached node and knows only itself; ask another node` };
  }
  if (state !== 'healthy') {
    const own = state === 'not ready' ? nodes.find(({ isSelf }) => isSelf)?.answer?.waiting_command : undefined;
    const command = own ?? tips?.find((tip) => tip.command && !tip.url)?.command;
    return { ok: false, detail: `${state}: ${detail}${advice ? `; ${advice}` : ''}`, ...(command && { command }) };
  }
  const here = nodes.filter((node) => node.state === 'alive');
  const ids = here.map(({ id }) => id);
  const addresses = new Set(here.map(({ address }) => formatHostPort(address)));
  const enclaves = byEnclave(here);
  const enclaveOf = ({ enclave }: NodeReport): readonly NodeReport[] => enclaves.get(enclave) ?? [];
  const mostBytes = new Map([...enclaves].map(([name, own]) => [name, Math.max(...own.map(bytesOf))]));
  const absent = nodes.find((node) => isExpectedBack(node, addresses));
  if (absent !== undefined) return awaiting(absent);
  const objection =
    // An expired certificate also keeps the other nodes from answering, so it comes before `fault`.
    firstOf(here, startObjection) ??
    restartObjection(here) ??
    rootChangeObjection(known) ??
    firstOf(here, (node) => fault(node, ids) ?? shortage(node, enclaveOf(node), mostBytes)) ??
    operationObjection(operations) ??
    firstOf(here, (node) => votersObjection(node, enclaveOf(node))) ??
    slotObjection(here, known);
  if (objection !== undefined) return { ok: false, detail: objection };
  const [only] = here;
  if (here.length === 1 && only !== undefined) {
    return { ok: false, detail: `${only.id} is the only node; stopping it would lose all values` };
  }
  const kind = here.every(({ isRoot }) => isRoot) ? 'roots' : 'nodes';
  return {
    ok: true,
    detail: `all ${here.length} ${kind} are ready${cautionOn([...enclaves.values()])}${oldRootsNote(known)}`,
  };
}

/** Only our nodes count, because they copy nothing back from upstream nodes after a restart. */
function cautionOn(enclaves: readonly (readonly NodeReport[])[]): string {
  const ours = enclaves.map((nodes) => nodes.filter(({ isUpstream }) => !isUpstream));
  const [single] = ours.find(({ length }) => length === 1) ?? [];
  if (single) {
    const isAlone = enclaves.some((nodes) => nodes.length === 1 && nodes[0] === single);
    const kind = isAlone ? 'node' : 'repram-node';
    return `, but do not stop ${single.id}: it is the only ${kind} in enclave ${single.enclave}`;
  }
  const hasPair = ours.some(({ length }) => length === 2);
  return hasPair ? ', but stop them gracefully: if one of two crashes, default calls fail' : '';
}

function firstOf(
  nodes: readonly NodeReport[],
  objectionTo: (node: NodeReport) => string | undefined,
): string | undefined {
  for (const node of nodes) {
    const objection = objectionTo(node);
    if (objection !== undefined) return objection;
  }
  return undefined;
}

/** A node that just stopped gracefully is expected back, unless another node has taken its address. */
function isExpectedBack({ state, address, silentMs }: NodeReport, inUse: ReadonlySet<string>): boolean {
  return state === 'left' && silentMs !== undefined && silentMs <= RETURN_MS && !inUse.has(formatHostPort(address));
}

/** A drain may be a restart or a retirement, and only the operator knows which. */
function awaiting({ id, address }: NodeReport): NextAnswer {
  const command = `repram-node nodes rm ${shellWord(id)}`;
  const fact = `${id} at ${formatHostPort(address)} has just stopped and is not back yet`;
  return { ok: false, detail: `${fact}; if it is gone for good, remove it with "${command}"`, command };
}

function startObjection({ id, answer }: NodeReport): string | undefined {
  const reason = answer?.unstartable?.slice(0, MAX_REASON_LENGTH);
  return reason ? `${id} could not rejoin after a restart: ${reason}` : undefined;
}

function fault({ id, answer }: NodeReport, ids: readonly string[]): string | undefined {
  if (answer === undefined) return `${id} is not answering`;
  const peers = new Set(answer.peers);
  const unknown = ids.find((other) => other !== id && !peers.has(other));
  return unknown && `${id} does not know ${unknown} yet`;
}

/**
 * Blocks the update if a node's storage limit is lower than another replica's usage. Such a node can't have all the
 * data, even if it reports that it is ready.
 *
 * @param mostBytes the highest usage in each enclave, which saves a search for each node
 */
function shortage(
  { id, enclave, answer }: NodeReport,
  replicas: readonly NodeReport[],
  mostBytes: ReadonlyMap<string, number>,
): string | undefined {
  const most = answer?.storage?.maxBytes ?? Number.POSITIVE_INFINITY;
  if (most >= (mostBytes.get(enclave) ?? 0)) return undefined;
  const fuller = replicas.find((other) => bytesOf(other) > most);
  return (
    fuller &&
    `${id} is limited to ${sizeText(most)}, but ${fuller.id} stores ${sizeText(bytesOf(fuller))}; raise --max-storage-mb`
  );
}

function bytesOf({ answer }: NodeReport): number {
  return answer?.storage?.bytes ?? 0;
}

/**
 * Blocks the update while a node can't vote yet. Voting state is kept in memory, so a restarted node must become a
 * voter again and learn past decisions. Stopping another voter before then would leave no majority. Only reports from
 * voters count, because other nodes may have an old voter list.
 */
function votersObjection({ id, answer }: NodeReport, replicas: readonly NodeReport[]): string | undefined {
  if (!answer?.voters?.running.includes(id)) return undefined;
  const { list, seats, running } = answer.voters;
  const reporting = replicas.filter((node) => node.answer?.voters !== undefined);
  const votes = ({ answer: other }: NodeReport): boolean => other?.voters?.list === list && other.voters.canVote;
  const learning = reporting.find((node) => running.includes(node.id) && !votes(node));
  const spares = reporting.filter((node) => !running.includes(node.id) && node.uncounted !== 'non-voting');
  // A new voter is needed if a voter's process has exited, or if the voter list still has to grow.
  const isMixed = replicas.some(({ rules }) => rules?.isMixed);
  const hasVacancy = running.length < Math.max(seats, votersFor(running.length + spares.length, isMixed));
  const awaited = learning ?? (hasVacancy ? spares[0] : undefined);
  return awaited && `${awaited.id} cannot vote on conditional writes yet`;
}

function operationObjection(operations: readonly Operation[]): string | undefined {
  const running = operations.find(({ state, kind }) => state === 'running' && kind !== PAUSE);
  return running && `operation ${running.id} is still running`;
}
