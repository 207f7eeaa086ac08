import { formatSeed, type HostPort, seedIsAt } from '../../basics/address.js';
import type { Log } from '../../ports/ports.js';
import type { MemberTable } from '../peers/member-table.js';
import type { Self } from '../peers/self.js';
import type { ConfiguredSeeds, SeedBook, SeedRefusal } from './seed-book.js';
import { refusalText, strangersText } from './start-rule.js';

/**
 * Why a node has no other node to share its data with.
 *
 * - `enclave`: all other nodes are in other enclaves.
 * - `lost`: its enclave had other nodes, but none of them is answering.
 * - `itself`: its seeds lead only to the node itself, or to nodes attached to it.
 * - `secret`, `tls`, `cluster`, `token`, `id-taken`, `refused`: a seed rejected the node.
 * - `too-old`: a seed runs a release that this one doesn't mix with.
 * - `bad-answer`: a seed's address answers, but neither admits nor rejects the node. It may be a proxy.
 * - `no-answer`: no seed has answered yet.
 * - `unattached`: the node accepts no inbound connections and has no parent.
 */
export type AloneCause =
  | 'enclave'
  | 'lost'
  | 'itself'
  | 'bad-answer'
  | 'no-answer'
  | 'unattached'
  | SeedRefusal['cause'];

export interface AloneReport {
  readonly cause: AloneCause;
  readonly detail: string;
}

/** Whether a transient has a parent and, if not, why the last candidate rejected it. */
export interface Attachment {
  readonly isAttached: boolean;
  readonly objection?: string | undefined;
  /** The address that the parent advertises, if it runs repram-node. */
  readonly parentAt?: HostPort | undefined;
  /** The members that ran address checks when this node last attached. */
  readonly checkers?: readonly HostPort[];
}

export interface AloneFacts {
  readonly self: Self;
  readonly members: Pick<MemberTable, 'live' | 'enclavePeers' | 'otherReplicas'>;
  readonly seeds: Pick<ConfiguredSeeds, 'current'>;
  readonly book: Pick<SeedBook, 'findingOf' | 'oddAnswerOf' | 'onePerMachine'>;
  /** The state of the link to the parent. `undefined` if this node accepts inbound connections. */
  readonly attachment: Attachment | undefined;
}

/** Returns `undefined` if the node has peers in its enclave, or is meant to run alone. */
export function whyAlone(facts: AloneFacts): AloneReport | undefined {
  const { self, members, attachment } = facts;
  if (attachment !== undefined) {
    const { isAttached, objection = 'none is answering' } = attachment;
    return isAttached ? undefined : { cause: 'unattached', detail: `no node has accepted it: ${objection}` };
  }
  if (members.enclavePeers().length > 0) return undefined;
  const live = members.live();
  const rejection = live.length === 0 ? rejectionOf(facts) : undefined;
  if (rejection !== undefined) return rejection;
  const lost = members.otherReplicas;
  if (lost > 0) return { cause: 'lost', detail: `no other node in its enclave is answering (${lost} known)` };
  return live.length > 0 ? { cause: 'enclave', detail: strangersText(self.enclave, live) } : silenceOf(facts);
}

/** The joiner and the failure detector log the other causes. */
const LOGGED_CAUSES: ReadonlySet<AloneCause> = new Set(['enclave', 'itself', 'bad-answer']);

/** Returns a function that logs a cause once, when two reports in a row agree on it. */
export function aloneLogger(log: Log): (report: AloneReport | undefined) => void {
  let lastCause: AloneCause | undefined;
  let timesInARow = 0;
  return (report) => {
    timesInARow = report?.cause === lastCause ? timesInARow + 1 : 1;
    lastCause = report?.cause;
    if (timesInARow !== 2 || report === undefined || !LOGGED_CAUSES.has(report.cause)) return;
    log.warn(`this node is alone: ${report.detail}`, { cause: report.cause });
  };
}

function rejectionOf({ seeds, book }: AloneFacts): AloneReport | undefined {
  for (const seed of seeds.current()) {
    const finding = book.findingOf(seed);
    if (finding?.state === 'closed')
      return { cause: finding.refusal.cause, detail: refusalText(seed, finding.refusal) };
    if (finding?.state === 'other') {
      return {
        cause: 'cluster',
        detail: `${formatSeed(seed)} belongs to another cluster, ${finding.cluster.identity.id}`,
      };
    }
  }
  return undefined;
}

function silenceOf({ self, seeds, book }: AloneFacts): AloneReport | undefined {
  const all = book.onePerMachine(seeds.current());
  const [first] = all;
  if (first === undefined) return undefined;
  for (const seed of all) {
    const answer = book.oddAnswerOf(seed);
    if (answer !== undefined) return { cause: 'bad-answer', detail: `its seed ${formatSeed(seed)} ${answer}` };
  }
  if (!all.every((seed) => book.findingOf(seed)?.state === 'itself'))
    return { cause: 'no-answer', detail: 'no other seed has answered yet' };
  // An attached node answers its parent as if the parent had contacted itself.
  return all.every((seed) => seedIsAt(seed, self.address))
    ? { cause: 'itself', detail: `its only seed, ${formatSeed(first)}, is the node itself` }
    : { cause: 'itself', detail: 'its seeds lead only to the node itself, or to nodes attached to it' };
}
