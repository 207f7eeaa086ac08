import type { Clock, Timer } from '../../ports/ports.js';
import type { ParentLink } from './parent-link.js';

const TICK_MS = 250;
/** A parent on a fast line is quiet after this many ticks without input. The first of them sends a ping. */
const QUIET_TICKS = 3;

/**
 * Notices within a second that the parent has gone quiet, but only while clients depend on it. Otherwise it sends
 * nothing and sets no timer. Being quiet is only a reason to search: the heartbeat decides when a link is dead.
 *
 * It counts ticks rather than elapsed time, so a pause of this process isn't blamed on the parent.
 */
export class ParentWatch {
  readonly #clock: Clock;
  readonly #onChange: (isQuiet: boolean) => void;
  #link: ParentLink | undefined;
  #timer: Timer | undefined;
  #holders = 0;
  /** Whether anyone has called `hold` since the last tick. Bridges the gaps between short polls. */
  #wasHeld = false;
  #received = 0;
  #quietTicks = 0;
  #isQuiet = false;

  constructor(clock: Clock, onChange: (isQuiet: boolean) => void) {
    this.#clock = clock;
    this.#onChange = onChange;
  }

  get isQuiet(): boolean {
    return this.#isQuiet && this.#link?.bytesReceived === this.#received;
  }

  /** Keeps the watch running until the returned function is called, which must happen exactly once. */
  hold(): () => void {
    this.#holders++;
    this.#wasHeld = true;
    this.#start();
    return this.#release;
  }

  /** Switches to the link of a new parent, or to none. Reports no change. */
  follow(link: ParentLink | undefined): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#isQuiet = false;
    if (this.#link !== undefined) this.#link.onInput = undefined;
    this.#link = link;
    if (link !== undefined) link.onInput = () => this.#report(false);
    if (this.#holders > 0) this.#start();
  }

  readonly #release = (): void => {
    this.#holders--;
  };

  #start(): void {
    const link = this.#link;
    if (link === undefined || this.#timer !== undefined) return;
    this.#received = link.bytesReceived;
    this.#quietTicks = 0;
    this.#schedule(link);
  }

  #schedule(link: ParentLink): void {
    this.#timer = this.#clock.setTimer(TICK_MS, () => this.#tick(link));
  }

  #tick(link: ParentLink): void {
    this.#timer = undefined;
    if (this.#holders === 0 && !this.#wasHeld && !this.#isQuiet) return;
    this.#wasHeld = false;
    this.#quietTicks = link.bytesReceived === this.#received ? this.#quietTicks + 1 : 0;
    this.#received = link.bytesReceived;
    this.#schedule(link);
    if (this.#quietTicks === 1) link.ping();
    this.#report(this.#quietTicks >= QUIET_TICKS + Math.floor(link.transitMs / TICK_MS));
  }

  #report(isQuiet: boolean): void {
    if (isQuiet === this.#isQuiet) return;
    this.#isQuiet = isQuiet;
    this.#onChange(isQuiet);
  }
}
