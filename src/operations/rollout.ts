import { formatHostPort, sameHostPort } from '../gossip/address.js';
import { RETURN_MS } from '../gossip/belonging/belonging.js';
import { votersFor } from '../gossip/voting/voter-list.js';
import type { Task } from '../gossip/wire/message.js';
import { PAUSE } from './healing/cluster-groups.js';
import { sizeText } from './migration/progress.js';
import type { NodeReport } from './operations.js';

/** Whether one more node may be stopped for a change, and why. `detail` is one line for people. */
export interface NextAnswer {
  readonly ok: boolean;
  readonly detail: string;
}

/**
 * Whoever changes a cluster node by node may stop the next one where everybody that counts is there, knows all the
 * others, holds its data, every voter can vote, and nothing is under way.
 *
 * @param nodes all nodes that one of them knows, itself included
 */
export function nextNode(nodes: readonly NodeReport[], tasks: readonly Task[]): NextAnswer {
  const here = nodes.filter(({ state }) => state === 'alive' || state === 'suspect');
  const attached = here.find(({ isSelf, answer }) => isSelf && answer?.role === 'transient');
  if (attached !== undefined) {
    return { ok: false, detail: `${attached.id} cannot be dialled, and knows only itself: ask the other nodes` };
  }
  const objection =
    firstOf(nodes, (node) => absence(node, nodes) ?? fault(node, here)) ??
    taskObjection(tasks) ??
    firstOf(here, (node) => votersObjection(node, here));
  if (objection !== undefined) return { ok: false, detail: objection };
  const [only] = here;
  if (here.length === 1 && only !== undefined) {
    return { ok: false, detail: `${only.id} is the only node: its values end with it` };
  }
  const enclaves = here.map(({ enclave }) => enclave);
  const single = here.find(({ enclave }) => enclaves.indexOf(enclave) === enclaves.lastIndexOf(enclave));
  const but = single === undefined ? '' : `, but not ${single.id}: it is the only one of enclave ${single.enclave}`;
  return { ok: true, detail: `all ${here.length} nodes are ready${but}` };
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

/** Dead nodes count for the quorum. One that stopped in order is on its way back, unless another has its address. */
function absence({ id, state, address, silentMs }: NodeReport, nodes: readonly NodeReport[]): string | undefined {
  if (state === 'dead') return `${id} is dead: start it again, or remove it with "repram-node nodes rm"`;
  if (state !== 'left' || silentMs === undefined || silentMs > RETURN_MS) return undefined;
  const isBack = nodes.some((node) => node.id !== id && node.state === 'alive' && sameHostPort(node.address, address));
  return isBack ? undefined : `${id} at ${formatHostPort(address)} has just stopped, and is not back yet`;
}

function fault(node: NodeReport, here: readonly NodeReport[]): string | undefined {
  const { id, state, answer, isSelf } = node;
  // A removed node says of itself when it is to be restarted.
  if (state !== 'alive' && state !== 'suspect' && !isSelf) return undefined;
  if (answer === undefined || state === 'suspect') return `${id} does not answer`;
  if (answer.waiting !== undefined) return `${id} is not ready: ${answer.waiting}`;
  const unknown = here.find((other) => other.id !== id && !answer.peers.includes(other.id));
  return unknown ? `${id} does not know ${unknown.id} yet` : shortage(node, here);
}

/** A node that may hold less than another one does has not taken all of it, however ready it is. */
function shortage({ id, enclave, answer }: NodeReport, here: readonly NodeReport[]): string | undefined {
  const most = answer?.storage?.maxBytes ?? Number.POSITIVE_INFINITY;
  const fuller = here.find((other) => other.enclave === enclave && (other.answer?.storage?.bytes ?? 0) > most);
  const held = fuller?.answer?.storage?.bytes ?? 0;
  return fuller && `${id} may hold ${sizeText(most)}, and ${fuller.id} holds ${sizeText(held)}: see --max-storage-mb`;
}

/**
 * A voter is a process, so a restarted node has to take a seat again and learn what was decided. If another voter is
 * lost before that, no majority is left. Only a voter's view counts: other nodes may have an old list.
 */
function votersObjection({ id, enclave, answer }: NodeReport, here: readonly NodeReport[]): string | undefined {
  if (!answer?.voters?.running.includes(id)) return undefined;
  const { list, seats, running } = answer.voters;
  const reporting = here.filter((node) => node.enclave === enclave && node.answer?.voters !== undefined);
  const votes = ({ answer: other }: NodeReport): boolean => other?.voters?.list === list && other.voters.canVote;
  const learning = reporting.find((node) => running.includes(node.id) && !votes(node));
  const spares = reporting.filter((node) => !running.includes(node.id));
  // A seat is free if its process has ended, or if the list has yet to grow.
  const hasFreeSeat = running.length < Math.max(seats, votersFor(running.length + spares.length));
  const awaited = learning ?? (hasFreeSeat ? spares[0] : undefined);
  return awaited && `${awaited.id} does not vote on conditional writes yet`;
}

function taskObjection(tasks: readonly Task[]): string | undefined {
  const running = tasks.find(({ state, kind }) => state === 'running' && kind !== PAUSE);
  return running && `a task is under way: ${running.id}`;
}
