import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { MAX_BACKLOG_BYTES } from '../../../src/api/data/event-streams.js';
import { MAX_KEPT_CHANGES, MAX_KEPT_KEY_BYTES } from '../../../src/api/data/key-changes.js';
import { MAX_WATCHERS } from '../../../src/api/data/watch-routes.js';
import { MAX_KEPT_EVENTS } from '../../../src/api/events/event-log.js';
import { MAX_EVENT_STREAMS, MAX_EVENT_STREAMS_PER_ADDRESS } from '../../../src/api/monitoring/event-routes.js';
import { IDLE_TIMEOUT_MS, MAX_UNREAD_BYTES, UNUSED_MS } from '../../../src/api/peers/mux-server.js';
import {
  MAX_BOOTSTRAP_ANSWER_BYTES,
  MAX_BOOTSTRAP_PEERS,
  MAX_BOOTSTRAP_REQUEST_BYTES,
  MAX_ID_BYTES,
  MAX_JOIN_TOKEN_BYTES,
  MAX_KEY_BYTES,
  MAX_MESSAGE_BYTES,
  MAX_MESSAGE_ID_BYTES,
  MAX_MESSAGE_VALUES,
  MAX_PROBE_TIMEOUT_MS,
  MAX_PUTS,
  MAX_PUTS_VALUES,
  MAX_REPLICA_BYTES,
  MAX_REPLICA_ITEMS,
  MAX_REPLICA_VALUES,
  MAX_UPDATE_BYTES,
  MAX_UPDATES,
  MAX_VALUE_BYTES,
} from '../../../src/basics/limits.js';
import { MAX_PENDING_READS } from '../../../src/cluster/calls/calls.js';
import { MAX_PENDING_LOOKUPS } from '../../../src/cluster/calls/lookups.js';
import { MAX_CLUSTERS } from '../../../src/gossip/formation/sightings.js';
import { MAX_PROBES_IN_FLIGHT } from '../../../src/gossip/membership/failure-detector.js';
import { MAX_INDIRECT_PROBES } from '../../../src/gossip/membership/indirect-probes.js';
import { MAX_OPERATIONS, MAX_TOKEN_TTL_MS } from '../../../src/gossip/membership/operation-book.js';
import { ALONE, ALONG, MAX_QUEUED_UPDATES } from '../../../src/gossip/membership/update-sender.js';
import { MAX_MEMBERS } from '../../../src/gossip/peers/member-table.js';
import { MAX_WAITING_MESSAGES } from '../../../src/gossip/peers/sender.js';
import { MAX_TOMBSTONES } from '../../../src/gossip/peers/tombstones.js';
import { DIAL_BACK_MS, MAX_DIAL_BACKS } from '../../../src/gossip/topology/dial-backs.js';
import { MAX_TOKEN_SEEDS, MAX_USED_TOKENS } from '../../../src/gossip/topology/join-tokens.js';
import { MAX_DIFFERENCE_BYTES } from '../../../src/gossip/topology/view.js';
import { MAX_OUTPUT_BYTES } from '../../../src/host/provisioner/command.js';
import { MAX_CHARACTERS } from '../../../src/host/provisioner/create-provisioner.js';
import { MAX_ANSWER_BYTES } from '../../../src/host/provisioner/http-hook.js';
import { MAX_ERROR_BYTES, MAX_TASK_BYTES } from '../../../src/jobs/calls.js';
import { MAX_UNREAD_MS } from '../../../src/network/http/answers.js';
import { MAX_STALL_MS, MIN_PROGRESS_BYTES, SAFE_MS, SMALL_BODY_BYTES } from '../../../src/network/http/bodies.js';
import { MAX_WAITING } from '../../../src/network/http/connections.js';
import { BACKLOG, CROWDED_SHARE, MAX_CONNECTIONS } from '../../../src/network/http/http-server.js';
import {
  DEFAULT_RATES,
  GUESSES_PER_SECOND,
  MAX_REJECTED_TOKENS,
  MAX_TRACKED_ADDRESSES,
  PEER_LIMIT,
} from '../../../src/network/http/request-admission.js';
import { HANDSHAKE_MS } from '../../../src/network/http/tls-server.js';
import { MAX_CONNECTED_PEERS } from '../../../src/network/transport/http-transport.js';
import { HOLD_MS, MAX_HELD, MAX_MUXES, READ_LIMITS } from '../../../src/network/transport/mux.js';
import { MAX_QUEUED_REQUESTS } from '../../../src/network/transport/peer-link.js';
import { MAX_FIRST_BYTES } from '../../../src/network/transport/tree-sockets.js';
import { MAX_NODES } from '../../../src/omega/root-list.js';
import { MAX_CANDIDATES, MAX_DOCUMENT_BYTES, SOURCE_TIMEOUT_MS } from '../../../src/omega/sources.js';
import { type Budgets, FULL_BUDGETS } from '../../../src/ports/budgets.js';
import { MAX_PAGE_BYTES } from '../../../src/replication/pages.js';
import { DEDUP_WINDOW_MS } from '../../../src/replication/receiving/dedup.js';
import { MAX_SESSION_MS } from '../../../src/replication/repair/anti-entropy-session.js';
import {
  MAX_HINT_TEXT_BYTES,
  MAX_HINTS,
  RESEND_TO_UPSTREAM_MS,
} from '../../../src/replication/repair/hinted-handoff.js';
import { MAX_PROXIED_WRITES } from '../../../src/replication/writes/proxy-writer.js';
import { MAX_PENDING_WRITES } from '../../../src/replication/writes/writer.js';
import { LEAST_BUDGETS } from '../../../src/runtime/memory-plan.js';
import { MAX_EXPIRED_TEXT_BYTES, MAX_EXPIRED_VERSIONS } from '../../../src/store/expiry.js';
import {
  BATCHED_BYTES_PER_SECOND,
  FRAMES_PER_SECOND,
  MAX_QUESTIONS,
  MAX_VIEW_MEMBERS,
} from '../../../src/tree/frame.js';
import { MAX_BATCH_FRAME_BYTES } from '../../../src/tree/messages/batches.js';
import { MAX_FRAME_BYTES } from '../../../src/tree/messages/payloads.js';
import { FRAME_BURST, HELLO_TIMEOUT_MS, MAX_QUEUED_BYTES } from '../../../src/tree/substrate/child-socket.js';
import { MAX_QUEUED_BYTES_OF_ALL } from '../../../src/tree/substrate/children.js';
import { MAX_WAITING_QUESTION_BYTES } from '../../../src/tree/substrate/question-handler.js';
import { MAX_WAITING_SOCKETS } from '../../../src/tree/substrate/substrate.js';
import { MAX_WAITING_BYTES, MAX_WAITING_WRITES } from '../../../src/tree/substrate/write-rounds.js';
import { MAX_OUTBOX_WRITES } from '../../../src/tree/transient/outbox.js';
import { MAX_UNSENT_QUESTIONS } from '../../../src/tree/transient/parent-requests.js';
import { MAX_DIALS } from '../../../src/tree/transient/parent-search.js';
import { MAX_DEPTH } from '../../../src/wire/cbor-stream.js';
import { MAX_DIGEST_BUCKETS } from '../../../src/wire/node-info.js';
import { MAX_LINE_BYTES } from '../../../src/wire/root-list-stamp.js';

const MIB = 1024 * 1024;

const bytes = (count: number): string => `${count} bytes`;
const kib = (count: number): string => `${count / 1024} KiB`;
const mib = (count: number): string => `${Number((count / MIB).toFixed(1))} MiB`;
const seconds = (ms: number): string => `${ms / 1000} s`;
const minutes = (ms: number): string => `${ms / 60_000} minutes`;
const budget = (name: keyof Budgets): string => `${LEAST_BUDGETS[name] / MIB}–${mib(FULL_BUDGETS[name])}`;

/** A row's name, and the figures that its second cell must show, in order. */
type Row = readonly [name: string, ...figures: (number | string)[]];

const LIMITS: readonly Row[] = [
  ['Value', mib(MAX_VALUE_BYTES)],
  ['Key', bytes(MAX_KEY_BYTES)],
  ['Result of a task', kib(MAX_TASK_BYTES)],
  ['Error of a task', bytes(MAX_ERROR_BYTES)],
  ['Requests per address', DEFAULT_RATES.clients],
  ['Metrics, admin and status requests per address', DEFAULT_RATES.operators],
  ['Different wrong tokens per address', GUESSES_PER_SECOND],
  [
    'Pause in an upload',
    seconds(MAX_STALL_MS),
    kib(SMALL_BODY_BYTES),
    kib(MIN_PROGRESS_BYTES),
    seconds(MAX_STALL_MS),
    seconds(SAFE_MS),
  ],
  ['Uploads in progress', budget('bodies'), kib(SMALL_BODY_BYTES), mib(MAX_REPLICA_BYTES)],
  ['Unread responses and events', budget('unread')],
  ['Slow readers', minutes(MAX_UNREAD_MS)],
  ['Connections', MAX_CONNECTIONS, `${100 * CROWDED_SHARE} %`],
  ['Connection backlog', BACKLOG],
  ['TLS handshake', seconds(HANDSHAKE_MS)],
  ['Pipelined requests', MAX_WAITING],
  ['Pending plain writes', MAX_PENDING_WRITES, budget('writes')],
  ['Pending quorum reads', MAX_PENDING_READS],
  ['Pending [lookups](../../src/replication/README.md#missing-keys) on other nodes', MAX_PENDING_LOOKUPS],
  ['`/v1/events` streams', MAX_EVENT_STREAMS, MAX_EVENT_STREAMS_PER_ADDRESS],
  ['`/v1/watch` streams', MAX_WATCHERS],
  ['Buffered cluster events', MAX_KEPT_EVENTS],
  ['Buffered key changes', MAX_KEPT_CHANGES, mib(MAX_KEPT_KEY_BYTES)],
  ['Unread cluster events', kib(MAX_BACKLOG_BYTES)],
  ['Prefixes watched in sessions', MAX_WATCHERS],
  ["All sessions' unread replies", budget('sessions')],
];

const BETWEEN_MEMBERS: readonly Row[] = [
  ['Message id', bytes(MAX_MESSAGE_ID_BYTES)],
  ['Gossip message', mib(MAX_MESSAGE_BYTES)],
  ['Items in a gossip message', MAX_MESSAGE_VALUES, MAX_PUTS_VALUES, MAX_PUTS],
  ['Replica request or reply', mib(MAX_REPLICA_BYTES), MAX_REPLICA_ITEMS, MAX_REPLICA_VALUES, MAX_DEPTH],
  ['Join request', kib(MAX_BOOTSTRAP_REQUEST_BYTES)],
  ['Topology sync', kib(MAX_DIFFERENCE_BYTES), MAX_UPDATES],
  ['Topology digest', MAX_DIGEST_BUCKETS],
  ['Membership updates received', MAX_UPDATES, kib(MAX_UPDATE_BYTES)],
  ['Membership updates sent', ALONG.items, kib(ALONG.bytes), ALONE.items, kib(ALONE.bytes)],
  ['Probes in progress', MAX_PROBES_IN_FLIGHT, MAX_PROBES_IN_FLIGHT],
  ['Indirect probes', MAX_INDIRECT_PROBES, seconds(MAX_PROBE_TIMEOUT_MS)],
  ['Reachability checks', MAX_DIAL_BACKS, seconds(DIAL_BACK_MS)],
  ['Queue per peer', MAX_QUEUED_REQUESTS, budget('peerQueue'), MAX_WAITING_MESSAGES, budget('peerQueue')],
  ['Peer WebSockets', MAX_MUXES, seconds(UNUSED_MS)],
  ['Messages waiting for a WebSocket', MAX_HELD, seconds(HOLD_MS)],
  [
    'Peer WebSocket traffic',
    kib(READ_LIMITS.maxPayload),
    READ_LIMITS.maxFragments,
    READ_LIMITS.maxBufferedChunks,
    mib(MAX_UNREAD_BYTES),
    seconds(IDLE_TIMEOUT_MS),
  ],
  ['Repair', minutes(MAX_SESSION_MS), kib(MAX_PAGE_BYTES)],
];

const BETWEEN_NODES: readonly Row[] = [
  ['Node id, enclave name', bytes(MAX_ID_BYTES)],
  ['Gossip per address', PEER_LIMIT.perSecond, PEER_LIMIT.burst],
  ['Join token', bytes(MAX_JOIN_TOKEN_BYTES), MAX_TOKEN_SEEDS, `${MAX_TOKEN_TTL_MS / 86_400_000} days`],
  ['Node list', MAX_BOOTSTRAP_PEERS, mib(MAX_BOOTSTRAP_ANSWER_BYTES)],
  ['Root list', bytes(MAX_LINE_BYTES), MAX_NODES],
  ['Root list source', bytes(MAX_DOCUMENT_BYTES), MAX_CANDIDATES, seconds(SOURCE_TIMEOUT_MS)],
  ["Sockets that haven't sent `hello`", MAX_WAITING_SOCKETS, seconds(HELLO_TIMEOUT_MS)],
  ['Frame size', mib(MAX_FRAME_BYTES), kib(MAX_FIRST_BYTES)],
  ['Incomplete frames', budget('frames')],
  ['Frames per attached node', FRAMES_PER_SECOND, FRAME_BURST],
  ['Batched writes per attached node', mib(BATCHED_BYTES_PER_SECOND), MAX_BATCH_FRAME_BYTES / 1024],
  ['Queue to attached nodes', mib(MAX_QUEUED_BYTES), mib(MAX_QUEUED_BYTES_OF_ALL), budget('children')],
  ['Writes batched for attached nodes', MAX_WAITING_WRITES, mib(MAX_WAITING_BYTES)],
  ['Pending requests per attached node', MAX_QUESTIONS, MAX_UNSENT_QUESTIONS],
  ['Queued repair requests of all attached nodes', mib(MAX_WAITING_QUESTION_BYTES)],
  ["An attached node's unconfirmed writes", MAX_OUTBOX_WRITES, budget('outbox')],
  ['Parent candidates', MAX_VIEW_MEMBERS, MAX_DIALS],
];

const REMEMBERED: readonly Row[] = [
  ['Members, tombstones', MAX_MEMBERS],
  ['Removals undone after a partition', MAX_TOMBSTONES],
  ['Used join tokens', MAX_USED_TOKENS],
  ['Operations', MAX_OPERATIONS],
  ['Other clusters', MAX_CLUSTERS],
  ['Queued membership updates, peer connections', MAX_QUEUED_UPDATES],
  ['Queued membership updates, peer connections', MAX_CONNECTED_PEERS],
  ['Rate-limited clients, rate-limited peers', MAX_TRACKED_ADDRESSES],
  ['Relayed writes', MAX_PROXIED_WRITES, budget('peerQueue')],
  ['Wrong tokens that were already counted', MAX_REJECTED_TOKENS],
  ['Writes that upstream nodes missed', MAX_HINTS, mib(MAX_HINT_TEXT_BYTES), seconds(RESEND_TO_UPSTREAM_MS)],
  ['Message ids', budget('ids'), seconds(DEDUP_WINDOW_MS)],
  ['Versions of expired values', MAX_EXPIRED_VERSIONS, mib(MAX_EXPIRED_TEXT_BYTES)],
  [
    '[Provisioner](../../docs/operate/healing.md#write-a-provisioner) output',
    kib(MAX_OUTPUT_BYTES),
    kib(MAX_ANSWER_BYTES),
    MAX_CHARACTERS,
  ],
];

/** Matches whole figures only, so that 5 s doesn't match 0.5 s, and 64 doesn't match 640. */
function patternOf(figures: readonly (number | string)[]): RegExp {
  const whole = figures.map((figure) => `(?<![\\d.–])${String(figure).replaceAll('.', '\\.')}(?!\\w|[.–]\\d)`);
  return new RegExp(whole.join('.*'));
}

describe.each([
  ['docs/reference/limits.md', LIMITS],
  ['docs/reference/wire.md', BETWEEN_NODES],
  ['src/wire/README.md', BETWEEN_MEMBERS],
  ['src/ports/README.md', REMEMBERED],
])('%s', (page, rows) => {
  const lines = readFileSync(page, 'utf8').split('\n');

  it.each(rows)('shows the figures of the code for: %s', (name, ...figures) => {
    const cell = lines.find((line) => line.startsWith(`| ${name} |`))?.split('|')[2] ?? 'no such row';
    expect(cell.replace(/(?<=\d),(?=\d{3})/g, '')).toMatch(patternOf(figures));
  });
});
