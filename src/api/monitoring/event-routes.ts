import type { IncomingMessage } from 'node:http';
import { itemsOf } from '../../config/value-types.js';
import type { MemberTable } from '../../gossip/peers/member-table.js';
import { formatEvent, formatRetry, type Reply } from '../../network/http/replies.js';
import type { Ports } from '../../ports/ports.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';
import { valid } from '../calls/refusals.js';
import type { RouteRequest } from '../calls/route-request.js';
import { EventStreams, positionOf, RETRY_MS, type StreamOptions } from '../data/event-streams.js';
import type { EventLog } from '../events/event-log.js';
import { eventMember } from '../events/member-events.js';
import {
  type GapEvent,
  type HelloEvent,
  isNodeEventKind,
  NODE_EVENT_KINDS,
  type NodeEvent,
  type NodeEventKind,
} from '../events/node-event.js';

/** Maximum number of concurrent streams. */
export const MAX_EVENT_STREAMS = 64;

/** Maximum number of concurrent streams from one address. */
export const MAX_EVENT_STREAMS_PER_ADDRESS = 16;

/** Handles `GET /v1/events`, which streams this node's events as server-sent events. */
export class EventRoutes {
  readonly #nodeId: string;
  readonly #members: Pick<MemberTable, 'live'>;
  readonly #events: EventLog;
  readonly #streams: EventStreams<KindFilter>;

  constructor(
    ports: Pick<Ports, 'clock' | 'metrics'>,
    nodeId: string,
    members: Pick<MemberTable, 'live'>,
    events: EventLog,
    options: StreamOptions,
  ) {
    this.#nodeId = nodeId;
    this.#members = members;
    this.#events = events;
    this.#streams = new EventStreams(ports, { readers: 'events', metric: 'repram_event_streams' }, options);
    this.#streams.limit(MAX_EVENT_STREAMS, MAX_EVENT_STREAMS_PER_ADDRESS);
    events.subscribe((event) => this.#broadcast(event));
  }

  stream({ req, query }: Pick<RouteRequest, 'req' | 'query'>): Reply {
    const parsed = valid(eventQuery(req, query));
    return this.#streams.serve(req, parsed.kinds, () => this.#opening(parsed));
  }

  /** Closes all streams so that clients reconnect to another node. */
  close(): void {
    this.#streams.close();
  }

  /**
   * Builds the first bytes of a stream. Each event carries the id to resume from if the stream breaks right after it.
   */
  #opening({ kinds, since }: EventQuery): Buffer {
    const events = this.#events;
    const members = this.#members.live().map(eventMember);
    const at = events.timestamp();
    const replay = events.after(since ?? events.lastId);
    const begin = since ?? replay.from;
    const hello: HelloEvent = { id: begin, at, kind: 'hello', node_id: this.#nodeId, members };
    const gap: GapEvent = { id: replay.from, at, kind: 'gap', after: begin };
    const missed = replay.events.filter(({ kind }) => kinds?.has(kind) ?? true);
    const isGapReported = replay.hasGap && since !== 0;
    return Buffer.concat([
      formatRetry(RETRY_MS),
      ...[hello, ...(isGapReported ? [gap] : []), ...missed].map(formatEvent),
    ]);
  }

  #broadcast(event: NodeEvent): void {
    let bytes: Buffer | undefined;
    this.#streams.broadcast((kinds) => {
      if (kinds?.has(event.kind) === false) return undefined;
      bytes ??= formatEvent(event);
      return bytes;
    });
  }
}

interface EventQuery {
  readonly kinds: KindFilter;
  readonly since: number | undefined;
}

/** The event kinds that a client wants, or `undefined` for all. */
export type KindFilter = ReadonlySet<NodeEventKind> | undefined;

/** Parses `?kinds=a,b` and `?since=id`. */
export function eventQuery(req: IncomingMessage, query: string): Parsed<EventQuery> {
  const search = new URLSearchParams(query);
  const names = search.getAll('kinds').flatMap(itemsOf);
  if (!names.every(isNodeEventKind)) {
    const unknown = names.find((kind) => !isNodeEventKind(kind)) ?? '';
    return refuse(`Invalid kinds: unknown kind ${quoted(unknown)}; allowed: ${NODE_EVENT_KINDS.join(', ')}`);
  }
  const since = positionOf(req, search);
  if (!since.ok) return since;
  const kinds = names.length === 0 ? undefined : new Set<NodeEventKind>(names);
  return accept({ kinds, since: since.value });
}
