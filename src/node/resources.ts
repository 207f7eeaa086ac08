import { close, open, readdirSync, readFileSync } from 'node:fs';
import { orElse } from '../basics/error.js';
import { MAX_CONNECTIONS } from '../network/http/http-server.js';
import type { Clock, Log, Ports } from '../ports/ports.js';
import { Ticker } from '../ports/timers.js';

/**
 * The fraction of the file descriptors free at startup that incoming connections may use. The rest is reserved for peer
 * connections and files.
 */
const INCOMING_SHARE = 0.75;

/** How often to check that a file can still be opened, in milliseconds. */
const LOOK_PERIOD_MS = 5000;

/** Minimum time between warnings, in milliseconds. */
const WARNING_INTERVAL_MS = 60_000;

const REMEDY = 'raise the open file limit (ulimit -n, LimitNOFILE= in systemd, --ulimit nofile= in Docker)';

/** Derives the incoming connection limit from the open file limit, and warns when file descriptors run out. */
export class OpenFiles {
  /** Maximum number of incoming connections that the open file limit allows. */
  readonly maxIncoming: number;
  readonly #limit = readFileLimit();
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #ticker: Ticker;
  #warnedMs = Number.NEGATIVE_INFINITY;

  constructor({ clock, log, metrics }: Pick<Ports, 'clock' | 'log' | 'metrics'>) {
    this.#clock = clock;
    this.#log = log;
    this.#ticker = new Ticker(clock, LOOK_PERIOD_MS, () => this.#check());
    const free = this.#limit === Number.POSITIVE_INFINITY ? this.#limit : this.#limit - countOpenFiles();
    this.maxIncoming = Math.max(1, Math.floor(free * INCOMING_SHARE));
    if (Number.isFinite(this.#limit)) {
      metrics.gauge('process_max_fds', 'Maximum number of open files and sockets.', () => this.#limit);
      metrics.gauge('process_open_fds', 'Open files and sockets.', countOpenFiles);
    }
  }

  start(): void {
    this.#ticker.start();
  }

  stop(): void {
    this.#ticker.stop();
  }

  /** Warns, at most once a minute, that connections are being closed because too many are open. */
  onDrop(connections: number): void {
    const remedy = this.maxIncoming < MAX_CONNECTIONS ? `; ${REMEDY}` : '';
    this.#warn(`too many open connections (${connections}), dropping new ones${remedy}`);
  }

  #warn(message: string): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#warnedMs < WARNING_INTERVAL_MS) return;
    this.#warnedMs = nowMs;
    this.#log.warn(message, Number.isFinite(this.#limit) ? { maxOpenFiles: this.#limit } : {});
  }

  /**
   * Probes for a free file descriptor. Without one, peer connections and DNS lookups fail with errors that hide the
   * real cause.
   */
  #check(): void {
    open('/', (error, fd) => {
      if (error === null) close(fd);
      else if (error.code === 'EMFILE' || error.code === 'ENFILE')
        this.#warn(`out of file descriptors, cannot connect to other nodes; ${REMEDY}`);
    });
  }
}

/**
 * Returns the soft open file limit, which Node.js raises to the hard limit at startup. Returns infinity outside Linux,
 * since there is no /proc to read it from.
 */
function readFileLimit(): number {
  const limits = orElse(() => readFileSync('/proc/self/limits', 'latin1'), '');
  return Number(/^Max open files +(\d+)/m.exec(limits)?.[1] ?? Number.POSITIVE_INFINITY);
}

function countOpenFiles(): number {
  return orElse(() => readdirSync('/proc/self/fd').length, Number.NaN);
}
