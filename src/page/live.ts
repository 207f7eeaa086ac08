import { isNodeEventKind, type NodeEvent } from '../api/events/node-event.js';
import type { Overview } from '../api/status/overview-json.js';
import { streamEvents } from '../client/connection/stream.js';
import { within } from '../client/time.js';
import { ERROR_HEADER } from '../contract/http-api.js';
import { callNode } from './call.js';

/** The polling interval, and the shorter delay used after an event. */
const PERIOD_MS = 2000;
const AFTER_EVENT_MS = 250;
const ANSWER_MS = 5000;

export interface OverviewListener {
  /** Returns the query string for the next poll. */
  query(): string;
  onOverview(overview: Overview): void;
  /** Called if the token may not see what `query` asks for. `query` must then become empty. */
  onQueryDenied(): void;
  /** Called on every poll that fails because the token is missing (401) or wrong (403). */
  onLocked(status: number): void;
  /** Called on every poll if the node doesn't serve this address or host name. `why` is the node's explanation. */
  onNotAllowed(why: string): void;
  /** Called on every poll that gets no response, or an error other than 401 or 403. */
  onSilence(why: string): void;
  onEvent(event: NodeEvent): void;
}

/**
 * Polls the node's overview, follows its event stream, and passes both to the listener. It keeps polling after errors,
 * so the page recovers when the node comes back.
 */
export class Live {
  readonly #listener: OverviewListener;
  #timer: number | undefined;
  #dueMs = 0;
  #isAsking = false;
  #events: AbortController | undefined;
  #lastEvent = 0;

  constructor(listener: OverviewListener) {
    this.#listener = listener;
  }

  start(): void {
    document.addEventListener('visibilitychange', () => this.#seenOrNot());
    this.askIn(0);
  }

  /** Schedules a poll in `ms`, unless one is already due sooner. */
  askIn(ms: number): void {
    const dueMs = performance.now() + ms;
    if (this.#isAsking || (this.#timer !== undefined && this.#dueMs <= dueMs)) return;
    clearTimeout(this.#timer);
    this.#dueMs = dueMs;
    this.#timer = window.setTimeout(() => void this.#ask(), ms);
  }

  /** A hidden tab polls for its title, but closes its stream: browsers allow only six connections to a node. */
  #seenOrNot(): void {
    if (!document.hidden) return this.askIn(0);
    this.#events?.abort();
    this.#events = undefined;
  }

  async #ask(): Promise<void> {
    this.#timer = undefined;
    this.#isAsking = true;
    let againMs = PERIOD_MS;
    try {
      const query = this.#listener.query();
      const response = await callNode(`v1/overview${query}`, { signal: AbortSignal.timeout(ANSWER_MS) });
      if (response.ok) {
        const overview: Overview = await response.json();
        if (query === this.#listener.query()) this.#listener.onOverview(overview);
        else againMs = 0;
        void this.#follow();
      } else if (response.headers.get(ERROR_HEADER) === 'not_allowed') {
        this.#listener.onNotAllowed((await response.text()).trim());
      } else if (response.status === 403 && query !== '') {
        this.#listener.onQueryDenied();
        againMs = 0;
      } else if (response.status === 401 || response.status === 403) {
        this.#listener.onLocked(response.status);
      } else {
        againMs = Math.max(PERIOD_MS, 1000 * Number(response.headers.get('Retry-After') ?? 0));
        this.#listener.onSilence(`${response.status} ${(await response.text()).slice(0, 200)}`);
      }
    } catch {
      this.#listener.onSilence('');
    }
    this.#isAsking = false;
    this.askIn(againMs);
  }

  /** Opens the event stream unless it is already open. */
  async #follow(): Promise<void> {
    if (document.hidden || this.#events !== undefined) return;
    const connection = new AbortController();
    this.#events = connection;
    const path = `v1/events?since=${this.#lastEvent}`;
    const open = (signal: AbortSignal) => callNode(path, { signal });
    try {
      for await (const event of streamEvents<NodeEvent>(
        open,
        connection.signal,
        (waitsMs, step) => within(waitsMs + ANSWER_MS, connection.signal, step),
        () => new Error('rejected'),
      )) {
        if (!isNodeEventKind(event.kind)) continue;
        this.#lastEvent = event.id;
        this.#listener.onEvent(event);
        this.askIn(AFTER_EVENT_MS);
      }
    } catch {
      // The next successful poll reopens the stream.
    }
    if (this.#events === connection) this.#events = undefined;
  }
}
