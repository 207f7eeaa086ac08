// The response of `GET /v1/overview`. The status page imports only its types, so the page doesn't bundle zod.
import { z } from 'zod';
import { PROBLEM_KINDS } from '../../operations/advice.js';
import { ASSESSMENT_STATES, type Assessment } from '../../operations/assessment.js';
import {
  blocked,
  type Infer,
  loss,
  notices,
  reach,
  rejected,
  storage,
  texts,
  vitals,
  voters,
  whole,
  zones,
} from '../../runtime/schema-parts.js';
import { JOB_SCHEMAS, queueStats } from '../calls/job-schemas.js';

const overviewNode = z.object({
  ...texts('id', 'address', 'enclave'),
  http_port: whole,
  state: z.enum(['alive', 'suspect', 'dead', 'left', 'removed']),
  /** How long the node has been in this state. Absent if that isn't tracked. */
  since_ms: whole.exactOptional(),
  /** Time since the node was last heard from. Absent if it never was. */
  last_heard_ms: whole.exactOptional(),
  failed_probes: whole,
  self: z.boolean(),
  zone: z.string().exactOptional(),
  voter: z.boolean().exactOptional().describe('True if the responding node counts this node as a voter.'),
  root: z.boolean().exactOptional().describe("True if the node is on the responding node's root list."),
  /** Ids of the node's children. This field, `keys` and `version` are absent until the node has responded. */
  children: z.array(z.string()).exactOptional(),
  keys: whole.exactOptional(),
  version: z.string().exactOptional(),
  reach: reach.optional().describe('Who can reach the node, if it reports that.'),
  ...vitals.shape,
});
/** A node as seen by the responding node. Field names match `GET /v1/cluster/nodes`. */
export type OverviewNode = Infer<typeof overviewNode>;

const assessment: z.ZodType<Assessment> = z.object({
  state: z.enum(ASSESSMENT_STATES),
  detail: z.string(),
  advice: z.string().exactOptional(),
  problem: z.enum(PROBLEM_KINDS).exactOptional().describe('The most urgent problem.'),
  blocked: blocked.exactOptional(),
});

const overviewTask = JOB_SCHEMAS.QueueSetAside.shape.tasks.element.extend({
  size: whole.describe('The size of the task in bytes. The value has at most the first 256.'),
});
export type OverviewTask = Infer<typeof overviewTask>;

const overviewQueue = z.object({
  stats: queueStats,
  backlog: z.array(whole).describe('The number of waiting tasks over up to ten minutes. The last number is current.'),
  backlog_step: whole.describe('Seconds between those numbers.'),
  running: z.array(overviewTask).describe('The oldest 20 running tasks.'),
  set_aside: z.array(overviewTask).describe('The oldest 20 set-aside tasks.'),
});
export type OverviewQueue = Infer<typeof overviewQueue>;

export const overview = z.object({
  ...texts('node_id', 'version', 'network', 'enclave'),
  cluster: z.string().nullable(),
  /** `null` until the node has found or started a cluster. */
  cluster_id: z.string().nullable(),
  /** `address` is the `host:port` of one of the cluster's nodes. */
  other_clusters: z
    .array(z.object(texts('id', 'address')))
    .describe('Other clusters that this node has seen recently.'),
  role: z.enum(['substrate', 'transient']),
  parent: z.string().nullable().describe('The node that this one is attached to.'),
  parent_cut_off: z
    .literal(true)
    .exactOptional()
    .describe('Present while the parent cannot reach a majority of the enclave.'),
  uptime_ms: whole,
  memory_bytes: whole,
  storage,
  contents: z.string().describe('What fills the storage.'),
  calls: z
    .object({ reads: whole, writes: whole, counters: whole, queues: whole, failed: whole, full: whole })
    .describe('Client calls since the node started. Of these, `failed` returned 5xx, and `full` returned 507.'),
  /** Write counts since the node started. */
  writes: z.object({
    /** Writes that returned 201. */
    quorum: whole,
    /** Writes that returned 202. */
    pending: whole,
    /** Writes that returned 503 or 507. */
    refused: whole,
    /** Writes received from other nodes and stored here. */
    received: whole,
    /** On a transient, writes that a quorum hasn't confirmed yet. */
    waiting: whole,
  }),
  alone: z.string().nullable().describe('Why the node has no peers to replicate to.'),
  unready: z.array(z.string()).describe('Reasons why the node is not ready.'),
  assessment: assessment.describe('How well the cluster works.'),
  notices: notices.describe('The state, the advice on it, and the warnings.'),
  loss: loss.optional().describe('Present for an hour after most voters lost their memory.'),
  rejected: rejected.optional().describe('Present while a node cannot reload a file.'),
  expiring: z.object(texts('detail')).optional().describe('Present if a certificate or root list needs renewal.'),
  /** See `EnclaveCount`. Starts with the node's own enclave. Empty on a transient, which doesn't track quorums. */
  enclaves: z.array(z.object({ name: z.string(), replicas: whole, live: whole, quorum: whole })),
  voters: voters.optional().describe("The voters of the node's enclave, if it knows them."),
  zones: zones.optional().describe("Whether the node's enclave survives the loss of a zone."),
  queues: z
    .array(queueStats)
    .describe('Up to 100 queues, by name. If there are more, those that have had tasks the longest.'),
  queues_total: whole.describe(
    'The number of queues that have tasks on this node, or whose tasks have expired lately.',
  ),
  queue: overviewQueue.optional().describe("This node's copy of the queue that the request named."),
  /** All known nodes, starting with the responding node. */
  nodes: z.array(overviewNode),
});
export type Overview = Infer<typeof overview>;
