// Says what an operator should do about the problems that `assessment` describes.

import { holdsForMajority, majorityOf } from '../basics/majority.js';
import { commandLine, type Notice } from '../basics/notice.js';
import { listed } from '../basics/text.js';
import { BEGIN_ADVICE, beginAdvice } from '../consensus/memory/blocks.js';
import { STALLING_ADVICE } from '../gossip/peers/loop-lag.js';
import { readQuorumSize } from '../gossip/peers/quorum.js';
import {
  byEnclave,
  type EnclaveCount,
  isMissing,
  isReplica,
  isUnable,
  isUp,
  lacksVoters,
  mostBlocked,
  type NodeFacts,
  nameOf,
  reporting,
  rulesIn,
  upstreamIn,
  votersForWrites,
} from './node-facts.js';

export const PROBLEM_KINDS = [
  'no parent',
  'majority lost',
  'blocked',
  'roots',
  'healing',
  'down',
  'full',
  'stalling',
] as const;
export type ProblemKind = (typeof PROBLEM_KINDS)[number];

const BEGIN = 'repram-node begin';
const PLAN = 'repram-node group plan';
/** Another node chooses the command that it advises, so it must have nothing that a shell would interpret. */
const PLAIN_COMMAND = /^repram-node [\w :-]{1,100}$/;

export interface Advice {
  /** The messages of all tips, in one line. */
  readonly advice?: string;
  readonly tips?: readonly Notice[];
  readonly problem?: ProblemKind;
}

type Tip = Omit<Notice, 'level'> & Pick<Advice, 'problem'>;

export function adviceOn(nodes: readonly NodeFacts[], home: EnclaveCount | undefined, replication: number): Advice {
  const self = nodes.find(({ isSelf }) => isSelf);
  const roots = adviceOnRoots(nodes, self);
  const main = roots ? [roots] : (adviceOnHealing(nodes) ?? [adviceOnMissing(nodes)]);
  const urgent = main.at(-1)?.problem;
  const begin = adviceOnBlocked(nodes, self);
  const problem = begin && urgent !== 'majority lost' ? 'blocked' : (urgent ?? symptomOf(nodes, self));
  const upstream = home && adviceOnUpstream(nodes, home, replication);
  const tips = [...main, upstream, adviceOnWaiting(nodes), adviceOnStorage(nodes), ...adviceOnMachines(nodes), begin];
  return { ...advising(tips), ...(problem && { problem }) };
}

export function advising(found: readonly (Tip | undefined)[]): Omit<Advice, 'problem'> {
  const tips = found.filter((tip) => tip !== undefined).map(({ problem: _, ...tip }) => ({ ...tip, level: 'advice' }));
  return tips.length === 0 ? {} : { advice: tips.map(({ message }) => message).join('; '), tips };
}

/** Advises a command on a node. `words` gets the quoted command, with the node's URL unless it is the assessing node. */
function tipFor(node: NodeFacts | undefined, code: string, command: string, words: (quoted: string) => string): Tip {
  const url = node?.answer?.url;
  return { code, message: words(`"${commandLine(command, url)}"`), command, ...(url && { url }) };
}

function symptomOf(nodes: readonly NodeFacts[], self: NodeFacts | undefined): ProblemKind | undefined {
  const suspects = nodes.filter(({ state }) => state === 'suspect');
  if (suspects.length > 0) return suspects.some((node) => isUpToRoots(node, self)) ? 'roots' : 'down';
  if (reporting(nodes, 'full').length > 0) return 'full';
  return reporting(nodes, 'lagging').length > 0 ? 'stalling' : undefined;
}

function adviceOnUnable(nodes: readonly NodeFacts[]): Tip | undefined {
  const unable = nodes.find((node) => isUnable(node) && node.answer?.waiting === undefined);
  if (unable === undefined) return undefined;
  const check = `if this takes too long, check the status of ${unable.id}`;
  return statusTip(unable, 'new_voter', `a new voter must first copy the previous voters' data; ${check}`);
}

export function statusTip(node: NodeFacts | undefined, code: string, message: string): Tip {
  if (node?.answer?.url === undefined) return { code, message };
  return tipFor(node, code, 'repram-node status', (command) => `${message} (${command})`);
}

/** The assessment quotes why another node isn't ready. A command in that quote must not go to the assessing node. */
function adviceOnWaiting(nodes: readonly NodeFacts[]): Tip | undefined {
  const [node] = reporting(nodes, 'waiting');
  const { url, waiting_command: command = '' } = node?.answer ?? {};
  if (node === undefined || url === undefined || !PLAIN_COMMAND.test(command)) return undefined;
  return tipFor(
    node,
    'waiting',
    command,
    (quoted) => `if you follow the advice of ${node.id}, run it there: ${quoted}`,
  );
}

function adviceOnUpstream(nodes: readonly NodeFacts[], home: EnclaveCount, replication: number): Tip | undefined {
  if (votersForWrites(nodes.filter(({ enclave }) => enclave === home.name)) !== undefined) return undefined;
  const upstream = upstreamIn(nodes, home.name);
  const areTooMany = home.replicas - upstream.length < readQuorumSize(home.replicas, replication);
  const message = `if you need quorum reads, replace the upstream nodes: ${listed(upstream)}`;
  return areTooMany ? { code: 'older_nodes', message } : undefined;
}

function adviceOnMachines(nodes: readonly NodeFacts[]): readonly (Tip | undefined)[] {
  const [lagging] = reporting(nodes, 'lagging');
  const [unwritable] = reporting(nodes, 'unwritable');
  const check = 'its log says whether the disk is full, broken or hung';
  return [
    lagging && { code: 'stalling', message: `${lagging.id} is short of CPU time: ${STALLING_ADVICE}` },
    unwritable && { code: 'disk', message: `check the disk of ${unwritable.id}; ${check}` },
  ];
}

function adviceOnStorage(nodes: readonly NodeFacts[]): Tip | undefined {
  const [full] = reporting(nodes, 'contents');
  if (full === undefined) return undefined;
  const rest = `or add memory and raise --max-storage-mb; ${full.id} uses ${full.answer?.contents}`;
  return tipFor(full, 'full', 'repram-node du', (du) => `store less (${du} shows the largest prefixes), ${rest}`);
}

/** Whether the assessing node is a volunteer, and only a root can do something about `node`. */
function isUpToRoots(node: NodeFacts, self: NodeFacts | undefined): boolean {
  if (self === undefined || self.isRoot) return false;
  return node.isRoot === true || (self.uncounted === 'non-voting' && node.enclave === self.enclave);
}

/** A volunteer that is offline sees the roots as dead, so it must never advise removing them. */
function adviceOnRoots(nodes: readonly NodeFacts[], self: NodeFacts | undefined): Tip | undefined {
  const theirs = nodes.filter((node) => isUpToRoots(node, self));
  if (theirs.length === 0) return undefined;
  if (!theirs.some(({ isRoot, state }) => isRoot && state === 'alive')) {
    const rest = 'if its network works, it needs no action and will catch up when they answer';
    return { code: 'roots', problem: 'roots', message: `${nameOf(self)} can't reach the roots; ${rest}` };
  }
  const isAmiss = theirs.some(isMissing) || (self?.uncounted === 'non-voting' && adviceOnStrayVoters(nodes));
  if (!isAmiss) return undefined;
  const own = nodes.filter((node) => isMissing(node) && !isUpToRoots(node, self)).map(({ id }) => id);
  const rest = own.length === 0 ? `${nameOf(self)} needs no action` : `only restart or remove ${listed(own)}`;
  return { code: 'roots', problem: 'roots', message: `the network's owner looks after the roots, so ${rest}` };
}

function adviceOnBlocked(nodes: readonly NodeFacts[], self: NodeFacts | undefined): Tip | undefined {
  const blocked = mostBlocked(nodes);
  if (blocked === undefined || isUpToRoots(blocked, self)) return undefined;
  const isBlockedHere = blocked.enclave === self?.enclave && self.answer?.blocked !== undefined;
  return tipFor(isBlockedHere ? undefined : blocked, 'blocked', BEGIN, beginAdvice);
}

/** A removal by hand would race with healing, so it is only advised if healing is stuck. */
function adviceOnHealing(nodes: readonly NodeFacts[]): readonly (Tip | undefined)[] | undefined {
  const missing = nodes.filter(isMissing);
  if (!missing.some(({ healing }) => healing)) return undefined;
  const replaced = missing.filter(({ healing }) => healing === 'under way').map(({ id }) => id);
  if (replaced.length === 0) {
    const state = missing.some(({ healing }) => healing === 'stuck') ? 'stuck' : 'paused';
    return [{ code: 'healing', message: `healing is ${state} (see "${PLAN}")`, command: PLAN }, adviceOnMissing(nodes)];
  }
  const others = missing.filter(({ healing }) => healing !== 'under way').map(({ id }) => id);
  const rest = others.length === 0 ? '' : `; restart ${listed(others)} yourself`;
  const message = `wait while healing replaces ${listed(replaced)}; "${PLAN}" shows the next step${rest}`;
  return [{ code: 'healing', problem: 'healing', message, command: PLAN }];
}

function adviceOnMissing(nodes: readonly NodeFacts[]): Tip | undefined {
  const missing = nodes.filter(isMissing);
  if (missing.length === 0) return adviceOnStrayVoters(nodes) ?? adviceOnUnable(nodes);
  const [subject, them, they] = missing.length === 1 ? ['node', 'it', 'it is'] : ['nodes', 'them', 'they are'];
  const command = 'repram-node nodes rm --dead';
  const restart = `restart the dead ${subject}, or remove ${them} with "${command}"`;
  if (!needsForce(nodes))
    return adviceOnNeededDisks(nodes) ?? { code: 'down', problem: 'down', message: restart, command };
  const self = nodes.find(({ isSelf }) => isSelf);
  const message =
    `restart the missing ${subject}, or check the network: ${nameOf(self)} may be cut off from ${them}. ` +
    `If ${they} gone for good, run "${command} --force". That may lose recent data, ` +
    `and if ${they} still running, a lock can be granted twice`;
  return { code: 'majority_lost', problem: 'majority lost', message, command: `${command} --force` };
}

/** Removing these nodes wouldn't end the block, because only their data directories know the old locks. */
function adviceOnNeededDisks(nodes: readonly NodeFacts[]): Tip | undefined {
  const needed = mostBlocked(nodes)?.answer?.blocked?.missing ?? [];
  const down = nodes.filter((node) => isMissing(node) && needed.includes(node.id)).map(({ id }) => id);
  if (down.length === 0) return undefined;
  const directories = down.length === 1 ? 'its data directory' : 'their data directories';
  return { code: 'down', problem: 'down', message: `start ${listed(down)} with ${directories}` };
}

/** Whether a missing node's enclave lacks the majority that an ordinary removal needs. */
function needsForce(nodes: readonly NodeFacts[]): boolean {
  const counted = nodes.filter((node) => isMissing(node) && (isReplica(node) || node.isVoter));
  const affected = new Set(counted.map(({ enclave }) => enclave));
  return [...byEnclave(nodes.filter(({ enclave }) => affected.has(enclave)))].some(([, own]) => {
    const replicas = own.filter((node) => isReplica(node) && node.uncounted === undefined);
    return lacksVoters(own) || !(rulesIn(own)?.isMixed === false || holdsForMajority(replicas, isUp));
  });
}

/** Voters that have restarted in another enclave are alive, so there is no dead node to remove. */
function adviceOnStrayVoters(nodes: readonly NodeFacts[]): Tip | undefined {
  const self = nodes.find(({ isSelf }) => isSelf);
  const known = nodes.filter(({ enclave, isVoter }) => isVoter && enclave === self?.enclave);
  if (self?.rules === undefined || known.length >= majorityOf(self.rules.seats)) return undefined;
  const message = `too many voters have left this enclave; ${BEGIN_ADVICE}`;
  return { code: 'voters_left', problem: 'blocked', message, command: BEGIN };
}
