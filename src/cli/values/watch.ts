import { once } from 'node:events';
import type { EventMember } from '../../api/events/event-json.js';
import { NODE_EVENT_KINDS, type NodeEventKind, type StreamEvent } from '../../api/events/node-event.js';
import { printable } from '../../basics/text.js';
import { Liveness } from '../../client/connection/liveness.js';
import type { Change } from '../../client/types.js';
import { backoffMs } from '../../ports/backoff.js';
import { systemRng } from '../../runtime/system-clock.js';
import { counted, jsonLine } from '../../runtime/text.js';
import { clientsOf, type NodeClients, reach } from '../api-clients.js';
import type { ClientFlags } from '../client-options.js';
import { addressOf } from '../cluster/status.js';
import { clusterClient } from '../cluster-client.js';
import { EXIT, isTransient } from '../errors.js';
import { type CliIo, type CliOutput, endOnSignal, say } from '../io.js';
import { colored, columnsOf, wrapped } from '../terminal.js';
import { padded } from '../text-width.js';

const KIND_WIDTH = NODE_EVENT_KINDS.reduce((widest, kind) => Math.max(widest, kind.length), 0);
/** Column widths that fit most values. A longer value shifts the rest of its line. */
const MEMBER_WIDTH = 20;
const ADDRESS_WIDTH = 21;
/** A narrower terminal gets events without their date and without these columns. */
const WIDE_TERMINAL = 120;

type Cells = readonly [member: string, address: string, about: string];

function membersOf(members: readonly EventMember[]): string {
  const suspects = members.filter(({ state }) => state === 'suspect').length;
  const count = counted(members.length, 'member');
  return suspects === 0 ? count : `${count}, ${suspects} suspect`;
}

function cellsOf(event: StreamEvent): Cells {
  if (event.kind === 'hello') return [event.node_id, '', membersOf(event.members)];
  if (event.kind === 'gap') return ['', '', `missed events after ${event.after}`];
  if ('member' in event) return [event.member.id, addressOf(event.member), event.cause ?? ''];
  if ('child' in event) return [event.child.id, '', event.cause];
  if ('parent' in event) {
    const ms = 'duration_ms' in event ? event.duration_ms : undefined;
    return [
      event.parent.id,
      addressOf(event.parent),
      event.cause + (ms === undefined ? '' : `, after ${Math.round(ms)} ms`),
    ];
  }
  if ('manager' in event) {
    const { manager, by, cause } = event;
    return [`${manager.group}/${manager.logical_id}`, '', `${cause === undefined ? '' : `${cause}, `}by ${by}`];
  }
  return ['', '', 'outcome' in event ? event.outcome : ''];
}

function narrowEventLines(output: CliOutput, event: StreamEvent): string {
  const time = printable(event.at).replace(/^.*T|\.\d+/g, '');
  const kind = event.kind.padEnd(KIND_WIDTH);
  const indent = ' '.repeat(`${time}  ${kind}  `.length);
  const lines = wrapped(printable(cellsOf(event).filter(Boolean).join('  ')), columnsOf(output) - indent.length);
  return `${[time, colored(output, event.kind, kind), lines.join(`\n${indent}`)].join('  ').trimEnd()}\n`;
}

/**
 * Formats an event for a terminal: time, kind, member, address and cause. Text from the network is escaped so that it
 * can't inject terminal control codes.
 */
function eventLine(output: CliOutput, event: StreamEvent): string {
  if (columnsOf(output) < WIDE_TERMINAL) return narrowEventLines(output, event);
  const [member, address, about] = cellsOf(event);
  const cells = [
    printable(event.at),
    colored(output, event.kind, event.kind.padEnd(KIND_WIDTH)),
    padded(printable(member), MEMBER_WIDTH),
    padded(printable(address), ADDRESS_WIDTH),
    printable(about),
  ];
  return `${cells.join('  ').trimEnd()}\n`;
}

export interface WatchFlags extends ClientFlags {
  readonly kinds?: readonly NodeEventKind[];
  /** A prefix, or `true` for all keys. */
  readonly keys?: string | true;
}

/**
 * Each node numbers its own events, so a stream can't resume on another node. We report a gap, and show what the new
 * node has recorded since our last event. That includes the end of the old node.
 */
class Moves {
  #last: StreamEvent | undefined;
  #isMoving = false;
  /** The replay is skipped up to this time. */
  #seenUntil = '';

  /** Returns the id to start from on the new node. */
  begin(): number | undefined {
    this.#isMoving = this.#last !== undefined;
    return this.#isMoving ? 0 : undefined;
  }

  shown(event: StreamEvent): readonly StreamEvent[] {
    const { id, at, kind } = event;
    if (this.#isMoving && this.#last !== undefined) {
      // The new node's clock may be behind, and live events must never be skipped.
      this.#isMoving = false;
      this.#seenUntil = at < this.#last.at ? at : this.#last.at;
      return [event, { id, at, kind: 'gap', after: this.#last.id }];
    }
    // A resumed stream greets us before it replays what we have missed.
    if (kind === 'hello' || kind === 'gap') this.#last ??= event;
    else if (at < this.#seenUntil) return [];
    else {
      this.#last = event;
      this.#seenUntil = '';
    }
    return [event];
  }
}

/** Pings the first node as a client does, because heartbeats are too rare to show that it hangs. */
function livenessOf([first, ...others]: NodeClients): Liveness {
  // Nothing has to move here, because the next connection chooses its node anew.
  const findOther = (_: unknown, signal: AbortSignal) =>
    Promise.any(others.map((other) => other.ping(signal))).then(
      () => () => {},
      () => undefined,
    );
  const failover = {
    hasOthers: () => others.length > 0,
    canFailOver: true,
    findOther,
    moveToMajority: async () => false,
  };
  const liveness: Liveness = new Liveness((_, signal) => first.ping(signal).then(() => liveness.heard()), failover);
  return liveness;
}

const RETRY = { baseMs: 500, capMs: 10_000 } as const;

/**
 * `watch`: prints a node's events until a signal arrives or stdout is closed. Reconnects if the connection drops, to
 * another node if necessary. Prints text on a terminal, and JSON lines otherwise or with `--json`.
 */
export async function runWatch(io: CliIo, { kinds, keys, ...flags }: WatchFlags): Promise<number> {
  if (keys !== undefined) return watchKeys(io, keys === true ? '' : keys, flags);
  let clients = clientsOf(io, flags);
  const ended = endOnSignal(io);
  const { signal } = ended;
  const stopped = once(signal, 'abort').then(() => undefined);
  const lineOf = (event: StreamEvent): string =>
    flags.json || !io.stdout.isTty ? `${jsonLine(event)}\n` : eventLine(io.stdout, event);
  /** Id of the last event received. A reconnect resumes from there. */
  let lastId: number | undefined;
  let hasConnected = false;
  const moves = new Moves();
  /** Number of failures since the last event. `reported` keeps the same error from being printed repeatedly. */
  let failures = 0;
  let reported: string | undefined;
  const chooseNode = async (): Promise<void> => {
    if (clients.length === 1) return;
    const reached = await Promise.race([reach(io, clients, (node) => node.topology()), stopped]);
    if (reached !== undefined && reached.clients[0] !== clients[0]) {
      clients = reached.clients;
      lastId = moves.begin();
    }
  };
  const printEvents = async (): Promise<string> => {
    const [client] = clients;
    const liveness = livenessOf(clients);
    const silence = new AbortController();
    const query = { signal: AbortSignal.any([signal, silence.signal]), since: lastId, ...(kinds && { kinds }) };
    let stopPings: (() => void) | undefined;
    try {
      for await (const event of client.events(query)) {
        liveness.heard();
        stopPings ??= liveness.watch({ waitsMs: Number.POSITIVE_INFINITY, onSilence: () => silence.abort() });
        lastId = event.id;
        hasConnected = true;
        failures = 0;
        reported = undefined;
        await io.stdout.write(moves.shown(event).map(lineOf).join(''));
        if (io.stdout.isClosed) ended.abort();
        if (signal.aborted) break;
      }
    } finally {
      stopPings?.();
    }
    return `${client.url} ${silence.signal.aborted ? 'is not responding' : 'closed the stream'}`;
  };
  const follow = async (): Promise<string> => {
    try {
      await chooseNode();
      return await printEvents();
    } catch (error) {
      // Don't retry the first connection: if it fails, the URL is probably wrong.
      if (!hasConnected || !isTransient(error)) throw error;
      return printable(error.message);
    }
  };
  while (!signal.aborted) {
    const failure = await follow();
    if (signal.aborted) break;
    if (failure !== reported) await say(io, `reconnecting: ${failure}`);
    reported = failure;
    await io.pause(backoffMs(systemRng, failures++, RETRY), signal);
  }
  return EXIT.ok;
}

/** Formats a key change for a terminal: time, kind and key, plus size and TTL for writes. */
function changeLine(at: string, change: Change): string {
  const about = change.kind === 'written' ? `  ${counted(change.size, 'byte')}, expires in ${change.expiresIn} s` : '';
  return `${at}  ${change.kind.padEnd('written'.length)}  ${printable(change.key)}${about}\n`;
}

/** Formats a key change as JSON, with the same field names as the HTTP API. */
function changeJson(at: string, change: Change): string {
  const { kind, key } = change;
  if (change.kind !== 'written') return `${jsonLine({ at, kind, key })}\n`;
  const { size, ttl, expiresIn, version } = change;
  return `${jsonLine({ at, kind, key, size, original_ttl: ttl, remaining_ttl: expiresIn, etag: version })}\n`;
}

/**
 * `watch --keys`: prints writes, expirations and deletions until a signal arrives or stdout is closed. Prints text on a
 * terminal, and JSON lines otherwise or with `--json`.
 */
async function watchKeys(io: CliIo, prefix: string, flags: ClientFlags): Promise<number> {
  const client = await clusterClient(io, flags, { isLasting: true });
  const ended = endOnSignal(io);
  const { stdout } = io;
  const lineOf = flags.json || !stdout.isTty ? changeJson : changeLine;
  for await (const change of client.watch(prefix, { signal: ended.signal })) {
    await stdout.write(lineOf(new Date().toISOString(), change));
    if (stdout.isClosed) ended.abort();
  }
  return EXIT.ok;
}
