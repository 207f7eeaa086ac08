import type { NodeAnswer } from '../../operations/node-answer.js';
import type { NodeFacts } from '../../operations/node-facts.js';
import { VERSION } from '../../runtime/version.js';
import type { DataPlane } from '../parts/core.js';
import { fieldOf, type Values, valuesOf } from './field.js';
import { ownLoss } from './loss.js';
import { waitingCommandOf, waitingOf } from './readiness.js';
import { rootListReport } from './root-list-report.js';
import { usageOf } from './usage.js';

const field = fieldOf<{ readonly core: DataPlane }>();

/** What a node reports about itself. It sends these fields in `GET /v1/topology`, and the other nodes read them there. */
export const REPORT_FIELDS = {
  waiting: field({
    description: 'Why the node is not ready yet.',
    schema: ({ text }) => text,
    value: ({ core }) => waitingOf(core).waiting,
  }),
  waiting_command: field({
    description: 'The command that `waiting` advises.',
    schema: ({ text }) => text,
    value: ({ core }) => waitingCommandOf(core),
  }),
  stalled: field({
    description: 'Present while transfers to or from a peer keep timing out.',
    schema: ({ text }) => text,
    value: ({ core }) => core.cluster.repair.stalls.report,
  }),
  full: field({
    description: 'True while the node rejects writes because its storage is full.',
    schema: ({ flag }) => flag,
    value: ({ core }) => core.store.isFull || undefined,
  }),
  contents: field({
    description: 'What fills the storage. Sent only with `full`.',
    schema: ({ text }) => text,
    value: ({ core }) => (core.store.isFull ? usageOf(core).detail : undefined),
  }),
  unwritable: field({
    description: 'True while the node cannot save its votes in its data directory.',
    schema: ({ flag }) => flag,
    value: ({ core }) => core.cluster.listChanger.cannotSave || undefined,
  }),
  lagging: field({
    description: "True while the node's process keeps stalling.",
    schema: ({ flag }) => flag,
    value: ({ core }) => core.cluster.lag.isStalling || undefined,
  }),
  blocked: field({
    description: 'Present while the node waits for old locks to expire.',
    schema: ({ blocked }) => blocked,
    value: ({ core }) => core.cluster.listChanger.blocked,
  }),
  loss: field({
    description: 'Present for an hour after this voter went on without the memory of most voters, `age` seconds ago.',
    schema: ({ object, whole }) => object({ age: whole }),
    value: ({ core }) => ownLoss(core),
  }),
  rejected: field({
    description: 'The files that the node cannot reload.',
    schema: ({ list, object, texts }) => list(object(texts('file', 'reason'))),
    value: ({ core }) => unlessEmpty(core.rejectedFiles()),
  }),
  expiring: field({
    description: 'The root list and certificates whose renewal is overdue, with the time left.',
    schema: ({ list, object, text, number }) => list(object({ what: text, seconds: number })),
    value: ({ core }) => core.outlook().expiring,
  }),
  unstartable: field({
    description: 'Why the node could not rejoin after a restart.',
    schema: ({ text }) => text,
    value: ({ core }) => core.outlook().unstartable,
  }),
  tokens: field({
    description: 'Whether the node asks for a client token, and for an admin token.',
    schema: ({ object, flag }) =>
      object({
        client: flag,
        admin: flag,
        same: flag.optional().describe('Only for other members: whether they have the same client tokens.'),
      }),
    value: ({ core }) => core.askedTokens,
  }),
  reach: field({
    description: 'Who can reach the node.',
    schema: ({ reach }) => reach,
    value: ({ core }) => core.reach(),
  }),
  unguarded: field({
    role: 'member',
    description: 'Ids of the attached nodes that serve other machines without a client token, unlike this node.',
    schema: ({ list, text }) => list(text),
    value: ({ core: { askedTokens, tree } }) =>
      unlessEmpty(tree.substrate.children.filter(({ isOpen }) => isOpen && askedTokens.client).map(({ id }) => id)),
  }),
  replication: field({
    description: "The node's `--replication`.",
    schema: ({ whole }) => whole,
    value: ({ core }) => core.cluster.quorums.replication,
  }),
  weak: field({
    description: "True if the node can't promise current reads and confirmed writes.",
    schema: ({ flag }) => flag,
    value: ({ core }) => core.cluster.calls.weakness !== undefined || undefined,
  }),
  rootless: field({
    description: 'True while the node expects a root list and has none.',
    schema: ({ flag }) => flag,
    value: ({ core }) => core.cluster.members.roots.isAwaited || undefined,
  }),
  root_list: field({
    description:
      'Present if the node uses a root list. Each array has at most 32 items, and is omitted if it is empty.',
    schema: ({ object, list, text, whole }) =>
      object({
        expires: whole.describe("The list's expiry in Unix seconds, or 0 if the node has no list yet."),
        hash: whole.describe("A hash of the roots' addresses."),
        dropped: list(text)
          .optional()
          .describe("Addresses that were on the node's earlier lists, but are not on this list."),
        missing: list(text).optional().describe('Addresses of the roots that are not running.'),
        unlisted_voters: list(text).optional().describe('Ids of the voters that must hand their votes to the roots.'),
        children_behind: list(text).optional().describe('Ids of the attached nodes that have an older list.'),
        unreached: list(text).optional().describe('Ids of the upstream and 0.10.0 nodes, which only fetch lists.'),
      }),
    value: ({ core }) => rootListReport(core),
  }),
  slots: field({
    role: 'member',
    description: "A member's slots for attached nodes.",
    schema: ({ object, whole }) => object({ used: whole, free: whole }),
    value: ({ core: { tree } }) => ({ used: tree.substrate.children.length, free: tree.substrate.room }),
  }),
};

type OwnReport = Values<typeof REPORT_FIELDS>;

/** Any node's report. Each `NodeAnswer` is one, but its type names only the fields that the core reads. */
export type Report = { readonly [Name in keyof OwnReport]?: OwnReport[Name] | undefined };

export type ReportingNode = NodeFacts & { readonly answer?: Report | undefined };

export function reportOf(core: DataPlane): OwnReport {
  return valuesOf(REPORT_FIELDS, { core });
}

/** Takes another node's report out of its parsed topology. */
export function reportIn(topology: Report): OwnReport {
  return Object.fromEntries(Object.entries(topology).filter(([name]) => Object.hasOwn(REPORT_FIELDS, name)));
}

/** Returns what this node would answer if it asked itself. */
export function answerOf(core: DataPlane): NodeAnswer {
  const { store, cluster, tree } = core;
  return {
    role: tree.role,
    children: tree.substrate.children.map(({ id }) => id),
    peers: cluster.members.live().map(({ id }) => id),
    version: VERSION,
    storage: { ...store.held, maxBytes: store.maxBytes },
    lagMs: cluster.lag.ms,
    ...reportOf(core),
    voters: cluster.listChanger.report,
  };
}

function unlessEmpty<Item>(items: readonly Item[]): readonly Item[] | undefined {
  return items.length > 0 ? items : undefined;
}
