import { formatHostPort } from '../../basics/address.js';
import { type Notice, shellWord } from '../../basics/notice.js';
import { sightingText } from '../../gossip/formation/sightings.js';
import { slotShortage } from '../../operations/child-slots.js';
import { expiryReport } from '../../operations/expiries.js';
import { rejectionReport } from '../../operations/rejected-files.js';
import { olderRootLists } from '../../operations/root-change.js';
import { tooOldText } from '../../wire/protocol.js';
import type { Core } from '../parts/core.js';
import { attachedSeedsOf } from './attached-seeds.js';
import { type ClusterView, disksOf } from './cluster-view.js';
import { expiredNotice } from './expired-notice.js';
import { fieldOf, valuesOf } from './field.js';
import { latestLoss, ownLoss } from './loss.js';
import { lowReplication } from './low-replication.js';
import { newGroupNotice } from './new-group.js';
import { noDataDirOf } from './no-data-dir.js';
import { noRootList } from './no-root-list.js';
import { tokenGaps } from './token-gaps.js';
import { weaknessOf } from './weakness.js';

const MAX_NAMED = 3;

/** Without a view, only this node is covered. */
const field = fieldOf<{ readonly core: Core; readonly view: ClusterView | undefined }>();

/** Problems that leave the cluster healthy. Each is a field of `GET /v1/status`, and a notice with the field's name. */
export const WARNINGS = {
  loss: field({
    description:
      'Present for an hour after most voters lost their memory. Without `verbose`, only the voters that noticed the loss send it.',
    schema: ({ loss }) => loss,
    value: ({ core, view }) =>
      latestLoss(view?.believed ?? [{ enclave: core.self.enclave, answer: { loss: ownLoss(core) } }]),
  }),
  rejected: field({
    description: 'Present while a node cannot reload a file. Without `verbose`, it covers only this node.',
    schema: ({ rejected }) => rejected,
    value: ({ core, view }) =>
      rejectionReport(
        view?.believed ?? [{ id: core.self.id, state: 'alive', answer: { rejected: core.rejectedFiles() } }],
      ),
  }),
  expiring: field({
    description:
      'Present while the renewal of a root list or certificate is overdue. Without `verbose`, it covers only this node.',
    schema: ({ object, list, text, number }) =>
      object({
        detail: text,
        items: list(
          object({
            what: text.describe('`root_list`, `certificate` or `ca`.'),
            seconds: number.describe('The shortest time left on any of `nodes`. Zero or negative after expiry.'),
            nodes: list(text),
          }),
        ),
      }),
    value: ({ core, view }) =>
      expiryReport(view?.believed ?? [{ id: core.self.id, state: 'alive', answer: core.outlook() }]),
  }),
  token_gaps: field({
    description:
      'Present if some nodes ask for a token and others do not, or if their client tokens differ. Sent only with `verbose`.',
    schema: ({ object, list, text }) =>
      object({
        detail: text,
        client: list(text).describe('Ids of the nodes that ask for no client token, although others do.'),
        admin: list(text).describe('Ids of the nodes that have no admin token, although others do.'),
        different: list(text).optional().describe("Ids of the members whose client tokens differ from this node's."),
      }),
    value: ({ view }) => view && tokenGaps(view.known),
  }),
  no_slots: field({
    role: 'member',
    description: "Present if all of an enclave's slots for attached nodes are taken. Sent only with `verbose`.",
    schema: ({ object, list, text }) =>
      object({ detail: text, nodes: list(text).describe('Ids of the full members.') }),
    value: ({ view }) => view && slotShortage(view.known),
  }),
  attached_seeds: field({
    description: 'Present if seeds have attached instead of joining.',
    schema: ({ object, list, text }) =>
      object({
        detail: text,
        seeds: list(text).describe('The addresses of those seeds. Empty if the seed is the node itself.'),
      }),
    value: ({ core }) => attachedSeedsOf(core),
  }),
  no_data_dir: field({
    description: 'Present if the voters run on several machines, and some have no data directory.',
    schema: ({ object, list, text }) =>
      object({ detail: text, voters: list(text).describe('The ids of those voters.') }),
    value: ({ core, view }) => view && noDataDirOf(view.facts, disksOf(core, view)),
  }),
  weak: field({
    description:
      "Present if the clients' default reads use this node's own copy, and their default writes accept a 202.",
    schema: ({ object, text }) =>
      object({ detail: text, reason: text.describe('`upstream`, `enclave`, `replication` or `write-timeout`.') }),
    value: ({ core }) => weaknessOf(core),
  }),
  expired_tasks: field({
    description: 'Present for a day after tasks expired before a worker finished them. Sent only with `verbose`.',
    schema: ({ object, list, text }) =>
      object({ detail: text, queues: list(text).describe("Up to 100 of their queues, within the token's scope.") }),
    value: ({ core, view }) => view && expiredNotice(core.jobs.copies, view.scope),
  }),
  low_replication: field({
    role: 'member',
    description: 'Present if members have `--replication` 1 or 2. Sent only with `verbose`.',
    schema: ({ object, list, text }) => object({ detail: text, nodes: list(text).describe('Ids of those members.') }),
    value: ({ view }) => view && lowReplication(view.believed),
  }),
  no_root_list: field({
    role: 'member',
    description: 'Present while members expect a root list and have none. Sent only with `verbose`.',
    schema: ({ object, list, text }) => object({ detail: text, nodes: list(text).describe('Ids of those members.') }),
    value: ({ view }) => view && noRootList(view.believed),
  }),
  new_group: field({
    role: 'member',
    description: 'Present while a new manager group waits until it is complete or resumed.',
    schema: ({ object, texts }) => object(texts('detail', 'command')),
    value: ({ core }) => newGroupNotice(core.groups.all()),
  }),
  older_root_list: field({
    description: 'Present while members or attached nodes have an older root list. Sent only with `verbose`.',
    schema: ({ object, list, text }) => object({ detail: text, nodes: list(text).describe('Ids of those nodes.') }),
    value: ({ view }) => view && olderRootLists(view.known, view.believed),
  }),
  too_old: field({
    description: 'Present if the node has recently refused nodes of release 0.9.0 or earlier.',
    schema: ({ object, list, text }) => object({ detail: text, nodes: list(text).describe('Ids of those nodes.') }),
    value: ({ core }) => {
      const { recent } = core.cluster.members.tooOld;
      if (recent.length === 0) return undefined;
      const named = recent.slice(0, MAX_NAMED).map(({ id, where }) => tooOldText(`${id} (${where})`));
      const more = recent.length > MAX_NAMED ? [`The same goes for ${recent.length - MAX_NAMED} more`] : [];
      return { detail: [...named, ...more].join('. '), nodes: recent.map(({ id }) => id) };
    },
  }),
  refused_node: field({
    role: 'member',
    description: 'Present if the node has recently refused another node because of its address.',
    schema: ({ object, texts }) => object(texts('detail', 'address')),
    value: ({ core: { self, refusedNode } }) => {
      const { address } = refusedNode;
      if (address === undefined) return undefined;
      const advice = 'If that node is yours, the cluster may be split: set a cluster secret, --peers or --allow-from';
      return { detail: `${self.id} refused a node at the public address ${address}. ${advice}`, address };
    },
  }),
  other_cluster: field({
    description: 'Present if the node has recently met another cluster.',
    schema: ({ object, texts }) => object(texts('detail', 'command')),
    value: ({ core: { formation } }) => {
      const [first] = formation.otherClusters;
      if (first === undefined) return undefined;
      const command = `repram-node merge ${shellWord(formatHostPort(first.address))}`;
      const advice = `The clusters are kept separate. If they should be one, run "${command}", which cannot be undone`;
      return { detail: `${formation.otherClusters.map(sightingText).join('; ')}. ${advice}`, command };
    },
  }),
};

interface Warning {
  readonly detail: string;
  readonly advice?: string;
  readonly command?: string;
}

type Warnings = { readonly [Code in keyof typeof WARNINGS]?: Warning | undefined };

/** Returns the one list that `status`, the page and the log show: the state, the advice on it, and the warnings. */
export function noticesOf(core: Core, view: ClusterView): readonly Notice[] {
  const { assessment, tips, facts } = view;
  const command = assessment.state === 'not ready' ? facts[0]?.answer?.waiting_command : undefined;
  const state = { ...stateNotice(assessment.state, assessment.detail), ...(command && { command }) };
  return [state, ...tips, ...warningNotices(valuesOf(WARNINGS, { core, view }))];
}

export function stateNotice(state: string, detail: string | undefined): Notice {
  return {
    code: 'state',
    level: state === 'healthy' ? 'info' : 'error',
    message: detail ? `${state}: ${detail}` : state,
  };
}

export function warningNotices(warnings: Warnings): readonly Notice[] {
  return (Object.keys(WARNINGS) as (keyof Warnings)[]).flatMap((code) => {
    const warning = warnings[code];
    if (warning === undefined) return [];
    const { detail, advice, command } = warning;
    // With a rejected file, deleted tokens still work, and the node may not start again.
    const level = code === 'rejected' ? 'error' : 'warning';
    return { code, level, message: advice ? `${detail}; ${advice}` : detail, ...(command && { command }) };
  });
}
