import { withFailover } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import { sessionRefusal } from '../connection/session-calls.js';
import { eventsOfPoll, type WatchEvent } from '../connection/stream.js';
import { NotReachable } from '../errors.js';
import { later, onAbort } from '../time.js';

/** Polls are short, because only an answer proves that nothing has changed. */
const POLL_MS = 2000;

/** Without a session, the stream is reopened at this interval. That gives the same proof, and retries the session. */
const STREAM_MS = 15_000;

/** A mirror's connection to one node. */
export interface Watching {
  readonly nodes: Nodes;
  readonly url: string;
  readonly prefix: string;
  readonly signal: AbortSignal;
}

export interface News {
  readonly events: readonly WatchEvent[];
  readonly isCutOff: boolean;
  /** The next news is due within this time. */
  readonly nextMs: number;
  /** All changes have been reported that the node had when `countOf` returned this number. */
  readonly covers: number;
  /** Where `changesUntilNow` can continue. Missing without a session. */
  readonly since?: string | undefined;
}

/** Watches a prefix on one node, and also reports when nothing has changed. Throws when the connection ends. */
export async function* feed(source: Watching, countOf: () => number): AsyncGenerator<News, never, undefined> {
  const { nodes, url, prefix, signal } = source;
  const link = nodes.linkTo(url);
  await nodes.admit(url, signal);
  for (let since = '', hadSession = false, covers = 0; ; ) {
    const count = countOf();
    const answer = await link.askChanges(`${since}\n${prefix}`, signal, { waitMs: POLL_MS, wantsCutOff: true });
    if (answer === undefined) {
      if (hadSession) throw closedBy(url);
      since = yield* stream(source, since, covers);
      // A stream doesn't mark the end of its replay, but has had plenty of time for it.
      covers = count;
      continue;
    }
    if (answer.status !== 200) throw sessionRefusal(url, answer);
    const events = eventsOfPoll(answer.body);
    since = String(events.at(-1)?.id ?? since);
    hadSession = true;
    // An answer with changes may be partial.
    if (events.length <= 1) covers = count;
    yield { events, isCutOff: answer.isCutOff, nextMs: POLL_MS, covers, since };
  }
}

/** Returns the events that the node has after `since`, without waiting for more. Returns `undefined` if it can't tell. */
export async function changesUntilNow(source: Watching, since: string): Promise<WatchEvent[] | undefined> {
  const { nodes, url, prefix, signal } = source;
  const poll = async (after: string | number) => {
    const answer = await nodes.linkTo(url).askChanges(`${after}\n${prefix}`, signal, { waitMs: 0, wantsCutOff: true });
    return answer?.status === 200 ? eventsOfPoll(answer.body) : undefined;
  };
  // A poll without a position returns the node's latest id.
  const [now, first] = await Promise.all([poll(''), poll(since)]);
  const endId = now?.[0]?.id ?? Number.POSITIVE_INFINITY;
  const all: WatchEvent[] = [];
  for (let events = first; events !== undefined && now !== undefined; ) {
    const [, ...changes] = events;
    all.push(...changes);
    const last = changes.at(-1);
    if (last === undefined || last.id >= endId) return all;
    events = await poll(last.id);
  }
  return undefined;
}

/** Returns the id of the last event. */
async function* stream(source: Watching, since: string, covers: number): AsyncGenerator<News, string, undefined> {
  const { nodes, url, prefix, signal } = source;
  signal.throwIfAborted();
  const query = new URLSearchParams({ prefix, ...(since && { since }) });
  // The link adds the parameter itself if there are other nodes.
  const path = withFailover(`/v1/watch?${query}`, !nodes.linkTo(url).canFailOver);
  const ended = new AbortController();
  const cleanups = [onAbort(signal, () => ended.abort()), later(STREAM_MS, () => ended.abort())];
  let last: number | undefined;
  let isCutOff = false;
  try {
    for await (const event of nodes.linkTo(url).stream<WatchEvent>(path, {}, ended.signal)) {
      last = event.id;
      isCutOff ||= event.kind === 'cut-off';
      yield { events: [event], isCutOff, nextMs: STREAM_MS, covers };
    }
    throw closedBy(url);
  } catch (error) {
    if (signal.aborted || !ended.signal.aborted || last === undefined) throw error;
    return String(last);
  } finally {
    for (const cleanup of cleanups) cleanup();
  }
}

function closedBy(url: string): NotReachable {
  return new NotReachable(`the connection to ${url} was closed`);
}
