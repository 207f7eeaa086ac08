import type { Notice } from '../../basics/notice.js';
import type { Scope } from '../../config/scope.js';
import type { Member } from '../../gossip/peers/member.js';
import { isAbsentTransient } from '../../gossip/peers/upstream-transients.js';
import { type Assessment, assess, withoutBystanders } from '../../operations/assessment.js';
import { type NodeFacts, quorumFactsOf, withHealing, withVoters } from '../../operations/node-facts.js';
import { lostMembers, ownFacts } from '../../operations/operations.js';
import type { Candidate } from '../../tree/frame.js';
import { tooOldText } from '../../wire/protocol.js';
import type { Core } from '../parts/core.js';
import type { DiskFacts } from './no-data-dir.js';
import { type ReportingNode, reportOf } from './own-report.js';
import type { Survey } from './survey.js';
import { reportFor } from './usage.js';

/** The cluster as this node sees it, completed by what the other nodes last reported. */
export interface ClusterView {
  /** The other nodes, sorted by id. Includes dead nodes that only other nodes know about. Empty on a transient. */
  readonly members: readonly Member[];
  /** A transient's possible parents, sorted by id. Empty on a member. */
  readonly candidates: readonly Candidate[];
  /** This node, followed by `members`. */
  readonly facts: readonly NodeFacts[];
  readonly assessment: Assessment;
  /** The parts of the assessment's advice. */
  readonly tips: readonly Notice[];
  /** `facts`, plus a transient's possible parents. */
  readonly known: readonly ReportingNode[];
  /** The part of `known` whose reports are trusted. Volunteers may report anything. */
  readonly believed: readonly ReportingNode[];
  /** What the asking client may see. Absent for the log. */
  readonly scope?: Scope;
}

/** Polls the live members. On a transient, those are its possible parents. */
export function askOthers({ cluster, tree, seeds }: Core, survey: Survey): void {
  if (tree.role === 'substrate') return survey.ask(cluster.members.live());
  // A poll would bypass the URL and its TLS.
  if (seeds.includeUrl) return;
  survey.ask(
    tree.transient.members.map(({ id, address, httpPort }) => ({ id, address: { host: address, port: httpPort } })),
  );
}

interface Reports extends Pick<Survey, 'answerOf'> {
  /** Whether the node was asked for its status, and hasn't answered. */
  isOverdue?(id: string): boolean;
}

/** @param answer this node's own report */
export function viewOf(core: Core, answer: NodeFacts['answer'], survey: Reports): ClusterView {
  const { self, cluster, tree } = core;
  const own = { ...ownFacts(self, cluster), answer };
  if (tree.role === 'transient') {
    const { parent, isParentCutOff, objection } = tree.transient.status;
    const known = tree.transient.members.map(
      ({ id, enclave }): NodeFacts => ({ id, isSelf: false, enclave, state: 'alive', answer: survey.answerOf(id) }),
    );
    const attachment = {
      parent: parent?.id,
      isCutOff: isParentCutOff,
      objection,
      members: known.filter(({ enclave }) => enclave === self.enclave),
    };
    // Volunteers may report anything, so only the roots and the parent are believed.
    const trusted = tree.transient.members
      .filter(
        ({ id, address: host, httpPort: port }) => id === parent?.id || cluster.members.roots.trusts({ host, port }),
      )
      .map(({ id }) => id);
    const { tips = [], ...assessment } = assess([own], cluster.quorums.replication, attachment);
    return {
      members: [],
      candidates: tree.transient.members.toSorted(byId),
      facts: [own],
      assessment,
      tips,
      known: [own, ...known],
      believed: [own, ...known.filter(({ id }) => trusted.includes(id))],
    };
  }
  const answers = cluster.members.live().map(({ id, address }) => ({ address, answer: survey.answerOf(id) }));
  const listed = [...cluster.members.all()].filter((member) => !isAbsentTransient(member));
  const members = [...listed, ...lostMembers(cluster, self, answers)].sort(byId);
  const others = members.map((member): NodeFacts => {
    const { id, enclave, state } = member;
    // A node may stall so badly that it can't report it in time. Its gossip says so too.
    const isStalling = member.extension?.stalls && survey.isOverdue?.(id);
    return {
      id,
      isSelf: false,
      enclave,
      zone: member.extension?.zone,
      state,
      ...quorumFactsOf(member),
      answer: isStalling ? { ...survey.answerOf(id), lagging: true } : survey.answerOf(id),
    };
  });
  const facts = withVoters([{ ...own, answer: { ...answer, voters: cluster.listChanger.report } }, ...others], cluster);
  const assessed = assess(withHealing(facts, core.groups), cluster.quorums.replication);
  // A node that is too old looks dead, but it runs. Going on without it could lose values, or grant a lock twice.
  const refused = cluster.members.tooOld.recent.find(({ id }) => facts.some((node) => node.id === id));
  const { tips = [], ...assessment } =
    refused && assessed.advice ? { ...assessed, advice: tooOldText(refused.id), tips: [] } : assessed;
  return { members, candidates: [], facts, assessment, tips, known: facts, believed: withoutBystanders(facts) };
}

/** The view for a client, which names nothing outside its token's scope. */
export function viewFor(scope: Scope, core: Core, survey: Survey): ClusterView {
  const view = viewOf(core, reportFor(scope, reportOf(core)), {
    answerOf: (id) => reportFor(scope, survey.answerOf(id)),
    isOverdue: (id) => survey.isSilent(id) || survey.answerOf(id) === undefined,
  });
  return { ...view, scope };
}

/** A node announces `canMigrate` if it has a data directory. */
export function disksOf({ self }: Core, { members }: ClusterView): readonly DiskFacts[] {
  return [{ ...self, extension: self }, ...members].map(({ id, address, extension }) => ({
    id,
    host: address.host,
    hasDataDir: extension && extension.canMigrate === true,
  }));
}

export function byId(a: { readonly id: string }, b: { readonly id: string }): number {
  return a.id < b.id ? -1 : 1;
}
