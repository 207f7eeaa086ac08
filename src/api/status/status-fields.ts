import { reachGroups } from '../../basics/reach.js';
import type { Scope } from '../../config/scope.js';
import { isLive } from '../../gossip/peers/member.js';
import type { OmegaStatus } from '../../omega/refresher.js';
import { PROBLEM_KINDS } from '../../operations/advice.js';
import { ASSESSMENT_STATES } from '../../operations/assessment.js';
import { enclavesOf, type NodeFacts, votersIn } from '../../operations/node-facts.js';
import { zoneReport } from '../../operations/zones.js';
import type { Infer, parts } from '../../runtime/schema-parts.js';
import type { TransientStatus } from '../../tree/transient/transient.js';
import type { Core } from '../parts/core.js';
import { type ClusterView, viewOf } from './cluster-view.js';
import { fieldOf } from './field.js';
import { noticesOf, WARNINGS } from './notices.js';
import { REPORT_FIELDS } from './own-report.js';
import { readinessOf } from './readiness.js';
import { unreachedBy } from './root-list-report.js';
import { contentsFor, usageOf } from './usage.js';

/** What the fields of `GET /v1/status` are computed from. */
export interface StatusSource {
  readonly core: Core;
  readonly scope: Scope;
  readonly uptimeMs: number;
  /** The rate limit of the client that asks. */
  readonly rateLimit: number | null;
  readonly omega: { status(): OmegaStatus } | undefined;
  /** Only set for `?verbose`. */
  readonly view: ClusterView | undefined;
}

const field = fieldOf<StatusSource>();

/**
 * The fields that `GET /v1/status` adds to those of `GET /v1/health`. The response, the `NodeStatus` type, the client's
 * parser and the OpenAPI description all come from this table. Every field is optional, because upstream nodes omit
 * most of them, and the previous release lacks the newest.
 */
export const STATUS_FIELDS = {
  /** Sent only on request. Later releases may add states. */
  assessment: field({
    description: 'How well the cluster works. Sent only with `verbose`.',
    schema: ({ object, text, blocked }) =>
      object({
        state: text.describe(oneOf(ASSESSMENT_STATES)),
        /** What is wrong and what still works. Human-readable. */
        detail: text,
        /** What to do about missing nodes and blocked claims. Human-readable. */
        advice: text.optional(),
        problem: text.optional().describe(`The most urgent problem, if a kind fits. ${oneOf(PROBLEM_KINDS)}`),
        blocked: blocked.optional().describe('Present while conditional writes wait for old locks to expire.'),
      }),
    value: ({ view }) => view?.assessment,
  }),
  notices: field({
    description:
      'The state, the advice on it, and the warnings. Warnings never affect `assessment`. Sent only with `verbose`.',
    schema: ({ notices }) => notices,
    value: ({ core, view }) => view && noticesOf(core, view),
  }),
  ...WARNINGS,
  uptime: field({
    schema: ({ text }) => text,
    value: ({ uptimeMs }) => `${Math.floor(uptimeMs / 1000)}s`,
  }),
  memory: field({
    schema: ({ anyObject }) => anyObject,
    value: () => {
      const { rss, heapUsed, heapTotal, external } = process.memoryUsage();
      return { rss, heap_used: heapUsed, heap_total: heapTotal, external };
    },
  }),
  members: field({
    role: 'member',
    description: 'Number of other nodes that this node knows.',
    schema: ({ object, whole }) => object({ up: whole, down: whole }),
    value: ({ core: { cluster }, view }) => {
      if (view === undefined) return { up: cluster.members.live().length, down: cluster.members.dead().length };
      // The view includes dead nodes that only other nodes know about.
      const dead = view.members.filter(({ state }) => state === 'dead');
      return { up: view.members.filter(isLive).length, down: dead.length };
    },
  }),
  /** A write returns 201 if `live` is at least `needed`. Transients omit this field. */
  quorum: field({
    role: 'member',
    description:
      'The number of copies a write needs, and the number of live replicas (of live voters, if those are too few).',
    schema: ({ object, whole }) => object({ needed: whole, live: whole }),
    value: ({ core, view }) => {
      const [own] = enclavesOf(factsOf(core, view), core.cluster.quorums.replication);
      return own && { needed: own.quorum, live: own.live };
    },
  }),
  voters: field({
    description:
      "The voters of the node's enclave. Locks fail while `live` is below `needed`. Absent on an attached node, and until the node knows the voters.",
    schema: ({ voters }) => voters,
    value: ({ core, view }) => votersOf(factsOf(core, view)),
  }),
  roots: field({
    role: 'member',
    description: 'The roots of a public network. Absent without a root list, and on an attached node.',
    schema: ({ object, list, text, whole, flag }) =>
      object({
        total: whole.describe('The number of addresses on the root list.'),
        up: list(text).describe('Ids of the roots that are up.'),
        self: flag.describe('Whether this node is a root.'),
      }),
    value: ({ core, view }) => {
      const { list, includesSelf } = core.cluster.members.roots;
      if (list === undefined) return undefined;
      const up = factsOf(core, view).filter(({ isRoot, state }) => isRoot && state === 'alive');
      return { total: list.roots.length, up: up.map(({ id }) => id).sort(), self: includesSelf };
    },
  }),
  reach: field({
    description: 'Who can reach which nodes. Leaves out the nodes that do not report it. Sent only with `verbose`.',
    schema: ({ reach, list, text }) => list(reach.extend({ nodes: list(text) })),
    value: ({ view }) => view && reachGroups(view.believed),
  }),
  storage: field({
    schema: ({ storage }) => storage,
    value: ({ core }) => storageOf(core.store),
  }),
  usage: field({
    description: 'What fills the storage, in bytes. The parts add up to `storage.bytes`. Sent only with `verbose`.',
    schema: ({ usage }) => usage,
    value: ({ core, view, scope }) => {
      const usage = view && usageOf(core);
      return usage && { ...usage, detail: contentsFor(scope, usage.detail) };
    },
  }),
  /** Omitted if the node has a peer. Later releases may add causes. */
  alone: field({
    description: 'Why the node has no peer to replicate to.',
    schema: ({ object, texts }) => object(texts('cause', 'detail')),
    value: ({ core }) => {
      const { alone } = core.formation;
      return alone && { cause: alone.cause, detail: alone.detail };
    },
  }),
  /** `null` until the node has found or started a cluster. */
  cluster_id: field({
    description: 'The identity of the cluster that the node belongs to.',
    schema: ({ text }) => text.nullable(),
    value: ({ core }) => core.self.identity.id || null,
  }),
  /** `seeking`, `returning`, `provisional`, `member`, `minority`, `unattached` or `transient`. */
  belonging: field({
    description: 'Whether the node has found its cluster and can reach a majority of it.',
    schema: ({ text }) => text,
    value: ({ core }) => core.state.now.cluster,
  }),
  /** Omitted once the node is ready. */
  waiting: field({
    description: 'Why the node is not ready.',
    schema: ({ text }) => text,
    value: ({ core }) => readinessOf(core).failed.join('; ') || undefined,
  }),
  stalled: REPORT_FIELDS.stalled,
  rate_limit: field({
    description: 'Requests per second that the asking client may send. Null means no limit.',
    schema: ({ number }) => number.nullable(),
    value: ({ rateLimit }) => rateLimit,
  }),
  scope: field({
    description: "The prefixes that the asking client's token may use. Absent if it may use every name.",
    schema: ({ object, list, text }) => object({ keys: list(text), queues: list(text) }),
    value: ({ scope }) => scope.limits,
  }),
  /** Omitted if no root list is configured. */
  omega: field({
    description: 'The signed root list that the node uses.',
    schema: ({ openObject, object, list, text, texts, flag, whole }) =>
      openObject({
        state: text,
        root: flag,
        trusted_keys: list(text),
        list: object({
          version: text.optional(),
          expires_unix_seconds: whole,
          nodes: list(text),
          key: text,
        }).optional(),
        last_refresh_unix_seconds: whole,
        last_failure: object(texts('source', 'code')).optional(),
        unreached: list(text).optional().describe('Ids of the upstream and 0.10.0 nodes, whose lists may be older.'),
      }),
    value: ({ omega, core }) => {
      const unreached = omega ? unreachedBy(core) : [];
      return omega && { ...omega.status(), ...(unreached.length > 0 && { unreached }) };
    },
  }),
  /** Only a substrate sends `children` and `room`. Only a transient sends `attachment` and the fields after it. */
  role: field({
    description: '`substrate` for a member, or `transient` for an attached node.',
    schema: ({ text }) => text,
    value: ({ core }) => core.tree.role,
  }),
  children: field({
    role: 'member',
    description: 'Number of nodes attached to this node.',
    schema: ({ whole }) => whole,
    value: ({ core }) => core.tree.substrate.children.length,
  }),
  room: field({
    role: 'member',
    description: 'Number of additional nodes that can attach.',
    schema: ({ whole }) => whole,
    value: ({ core }) => core.tree.substrate.room,
  }),
  /** Whether this transient is attached. */
  attachment: field({
    role: 'attached',
    schema: ({ text }) => text,
    value: ({ core }) => core.tree.transient.status.state,
  }),
  parent: field({
    role: 'attached',
    description: 'The node that this one is attached to.',
    schema: ({ parent }) => parent.nullable(),
    value: ({ core }) => parentJson(core.tree.transient.status),
  }),
  parent_cut_off: field({
    role: 'attached',
    description: 'True while the parent cannot reach a majority of the enclave.',
    schema: ({ flag }) => flag,
    value: ({ core }) => core.tree.transient.status.isParentCutOff || undefined,
  }),
  cache: field({
    role: 'attached',
    description: "True while the enclave's data doesn't fit, so that the node reads through its parent.",
    schema: ({ flag }) => flag,
    value: ({ core }) => core.state.now.isCache || undefined,
  }),
  /** How often this transient has changed parents, by cause. `last` describes the most recent change. */
  reattachments: field({
    role: 'attached',
    schema: ({ anyObject }) => anyObject,
    value: ({ core }) => {
      const { counts, last } = core.tree.transient.status.reattachments;
      if (last === undefined) return counts;
      const { cause, durationMs, atMs } = last;
      return { ...counts, last: { cause, duration_ms: Math.round(durationMs), at: new Date(atMs).toISOString() } };
    },
  }),
  writes_waiting: field({
    role: 'attached',
    description: 'Number of writes on this node that are not yet known to have reached a quorum.',
    schema: ({ whole }) => whole,
    value: ({ core }) => core.tree.transient.status.outbox.writes,
  }),
  zone: field({
    description: "The node's zone, if it has one.",
    schema: ({ text }) => text,
    value: ({ core }) => core.self.zone,
  }),
  zones: field({
    description:
      "Whether the node's enclave survives the loss of a zone. Never affects `assessment`. Sent only with `verbose`, if the enclave has zones or more than seven nodes.",
    schema: ({ zones }) => zones,
    value: ({ view }) => view && zoneReport(view.facts),
  }),
};

function factsOf(core: Core, view: ClusterView | undefined): readonly NodeFacts[] {
  return (view ?? viewOf(core, undefined, { answerOf: () => undefined })).facts;
}

export function votersOf(facts: readonly NodeFacts[]): Infer<typeof parts.voters> | undefined {
  const [self] = facts;
  if (self?.rules === undefined || self.state === 'removed') return undefined;
  const voters = votersIn(facts.filter(({ enclave }) => enclave === self.enclave));
  return voters && { ...voters, may_fail: Math.max(0, voters.live - voters.needed) };
}

export function storageOf({ held, maxBytes }: Pick<Core['store'], 'held' | 'maxBytes'>): Infer<typeof parts.storage> {
  return { keys: held.values, bytes: held.bytes, max_bytes: Number.isFinite(maxBytes) ? maxBytes : null };
}

export function parentJson({ parent }: TransientStatus): Infer<typeof parts.parent> | null {
  return parent === undefined ? null : { id: parent.id, address: parent.address, http_port: parent.httpPort };
}

/** Formats `['a', 'b', 'c']` as "`a`, `b` or `c`.". */
function oneOf(values: readonly string[]): string {
  return `\`${values.slice(0, -1).join('`, `')}\` or \`${values.at(-1)}\`.`;
}
