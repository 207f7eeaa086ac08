import { Refusal, reasonOf } from './call.js';
import { html, setText } from './dom.js';
import { timeOfDay } from './format.js';

const PERIOD_MS = 2000;

const polls: { refresh(): void }[] = [];

/** Reloads whatever is on screen, and pauses the rest. */
export function refreshAll(): void {
  for (const poll of polls) poll.refresh();
}

/** Keeps one part of the page current while it is on screen, and marks it as outdated if that fails. */
export class Poll<T> {
  readonly #content: HTMLElement;
  readonly #note = html('p', 'note');
  readonly #load: (signal: AbortSignal) => Promise<T>;
  readonly #draw: (data: T | undefined) => void;
  #request: AbortController | undefined;
  #timer: number | undefined;
  #loadedMs: number | undefined;

  /** @param draw gets `undefined` to remove the data */
  constructor(content: HTMLElement, load: (signal: AbortSignal) => Promise<T>, draw: (data: T | undefined) => void) {
    this.#content = content;
    this.#load = load;
    this.#draw = draw;
    content.before(this.#note);
    polls.push(this);
  }

  /** Call this when `load` starts to ask for something else. */
  restart(): void {
    this.#clear('Loading…');
    this.refresh();
  }

  /** Drops any running request, because its answer may be from before a change. */
  refresh(): void {
    this.#request?.abort();
    clearTimeout(this.#timer);
    const isShown = !document.hidden && this.#content.isConnected && !this.#content.closest('[hidden], .locked');
    if (!isShown) return this.#outdate('Loading…');
    this.#request = new AbortController();
    void this.#run(this.#request.signal);
  }

  async #run(dropped: AbortSignal): Promise<void> {
    try {
      const data = await this.#load(dropped);
      if (dropped.aborted) return;
      this.#loadedMs = Date.now();
      this.#draw(data);
      this.#say('', false);
    } catch (error) {
      if (dropped.aborted) return;
      if (error instanceof Refusal && [401, 403].includes(error.status)) this.#clear(error.message);
      else this.#outdate(reasonOf(error));
    }
    this.#timer = window.setTimeout(() => this.refresh(), PERIOD_MS);
  }

  #clear(why: string): void {
    this.#loadedMs = undefined;
    this.#draw(undefined);
    this.#say(why, false);
  }

  #outdate(why: string): void {
    if (this.#loadedMs === undefined) this.#say(why, false);
    else this.#say(`Outdated: this is from ${timeOfDay(this.#loadedMs)}. ${why}`, true);
  }

  #say(text: string, isOutdated: boolean): void {
    setText(this.#note, text);
    this.#content.classList.toggle('outdated', isOutdated);
  }
}
