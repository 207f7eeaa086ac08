import { writeSync, write as writeWithCallback } from 'node:fs';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { pino } from 'pino';
import type pinoPretty from 'pino-pretty';
import type { Log, Metrics } from '../../gossip/ports/ports.js';
import { faultText } from '../../omega/ports.js';
import { printable } from '../text.js';
import { platformCode } from './platform-code.js';
import { inSource } from './stack.js';

const write = promisify(writeWithCallback);

const STDERR_FD = 2;

/** Maximum number of buffered characters. Lines beyond that are dropped. */
const MAX_WAITING = 1024 * 1024;

/** Retry delay when the log's reader is blocked, in milliseconds. */
const RETRY_MS = 100;

/** Notifies a logger about dropped lines. */
export interface LineEvents {
  onDropped(): void;
  /**
   * Called when writing works again. `dropped` counts the lines of all loggers in the process, and `reason` is the
   * system error code.
   */
  onResumed(dropped: number, reason: string): void;
}

interface PendingLogLine {
  readonly text: string;
  readonly events: LineEvents | undefined;
  /** Called once the line has been written or dropped. */
  readonly settle: () => void;
}

/**
 * Makes writes to a terminal, pipe or socket fail with EAGAIN instead of blocking. Another process that shares the same
 * open file can turn this setting off again.
 */
function setNonBlocking(): void {
  const { _handle: handle } = process.stderr as { _handle?: { setBlocking?(isBlocking: boolean): void } };
  if (process.platform !== 'win32') handle?.setBlocking?.(false);
}

/**
 * Writes all of the process's diagnostics to standard error without blocking. If the disk is full or the reader is gone
 * or stuck, lines are dropped and counted. Every new line is still attempted, so logging recovers by itself.
 */
class StandardError {
  /** Bounded by `MAX_WAITING`. */
  readonly #waiting: PendingLogLine[] = [];
  #waitingLength = 0;
  #isWriting = false;
  /** Whether the last line was only partly written. */
  #isLineCut = false;
  /** The number of dropped lines not yet reported, and the reason for the latest drop. */
  #dropped = 0;
  #reason = '';

  /** Resolves once the text and everything before it has been written or dropped. */
  write(text: string, events?: LineEvents): Promise<void> {
    return new Promise((settle) => {
      const line = { text, events, settle };
      if (this.#waitingLength + text.length > MAX_WAITING) return this.#drop(line, 'EAGAIN');
      this.#waiting.push(line);
      this.#waitingLength += text.length;
      if (!this.#isWriting) void this.#writeWaiting();
    });
  }

  /** Flushes the buffer synchronously, as far as possible, when the process exits. */
  end(): void {
    try {
      for (const { text } of this.#waiting) writeSync(STDERR_FD, text);
    } catch {
      // There is nowhere left to report the error.
    }
  }

  async #writeWaiting(): Promise<void> {
    this.#isWriting = true;
    for (let line = this.#waiting.shift(); line !== undefined; line = this.#waiting.shift()) {
      this.#waitingLength -= line.text.length;
      const failure = await this.#writeLine(line.text);
      if (failure === undefined) this.#written(line);
      else this.#drop(line, failure);
    }
    this.#isWriting = false;
  }

  /** Returns the system error code if the line could not be written. */
  async #writeLine(text: string): Promise<string | undefined> {
    let remaining = Buffer.from(this.#isLineCut && text !== '' ? `\n${text}` : text);
    while (remaining.length > 0) {
      try {
        setNonBlocking();
        const { bytesWritten } = await write(STDERR_FD, remaining);
        remaining = remaining.subarray(bytesWritten);
        this.#isLineCut = remaining.length > 0;
      } catch (error) {
        const code = platformCode(error);
        if (code !== 'EAGAIN') return code;
        await sleep(RETRY_MS);
      }
    }
    return undefined;
  }

  #written({ events, settle }: PendingLogLine): void {
    settle();
    // Wait until the buffer is half empty, or a slow reader would trigger a report after every line.
    if (this.#dropped === 0 || events === undefined || this.#waitingLength > MAX_WAITING / 2) return;
    const dropped = this.#dropped;
    this.#dropped = 0;
    events.onResumed(dropped, this.#reason);
  }

  #drop({ events, settle }: PendingLogLine, reason: string): void {
    this.#dropped++;
    this.#reason = reason;
    events?.onDropped();
    settle();
  }
}

export const standardError: StandardError = new StandardError();
process.on('exit', () => standardError.end());

export interface LogOptions {
  readonly level: 'debug' | 'info' | 'warn' | 'error';
  /** `auto` means pretty if standard error is a terminal, and JSON otherwise. */
  readonly format: 'auto' | 'json' | 'pretty';
}

/** Creates a logger that writes to standard error. Standard output is reserved for data. */
export function createLog(options: LogOptions, nodeId: string, metrics: Metrics): Log {
  const isPretty = options.format === 'pretty' || (options.format === 'auto' && process.stderr.isTTY === true);
  const render = isPretty ? prettifier() : (line: string): string => line;
  const dropped = metrics.counter('repram_log_lines_dropped_total', 'Log lines that could not be written.');
  const events: LineEvents = {
    onDropped: () => dropped.inc(),
    onResumed: (lines, reason) =>
      log.warn('logging resumed; some lines were dropped', { lines, reason: faultText(reason) }),
  };
  const logger = pino(
    {
      level: options.level,
      base: { node: nodeId },
      timestamp: pino.stdTimeFunctions.isoTime,
      serializers: { stack: inSource },
    },
    { write: (line: string) => void standardError.write(render(line), events) },
  );
  const log: Log = {
    debug: (message, fields) => logger.debug(fields ?? {}, message),
    info: (message, fields) => logger.info(fields ?? {}, message),
    warn: (message, fields) => logger.warn(fields ?? {}, message),
    error: (message, fields) => logger.error(fields ?? {}, message),
  };
  return log;
}

/** Fields that are not printed as `key=value`, because every line has them or they are shown separately. */
const SHOWN = new Set(['level', 'time', 'node', 'msg', 'stack']);

/**
 * Formats an event as one `msg key=value` line, followed by any stack frames. Terminal control characters are
 * neutralized.
 */
export function eventLine(event: Readonly<Record<string, unknown>>): string {
  const fields = Object.entries(event).filter(([name]) => !SHOWN.has(name));
  const shown = fields.map(
    ([name, value]) => `${name}=${/^[\w.:/@[\],+-]+$/.test(`${value}`) ? value : JSON.stringify(value)}`,
  );
  const calls = typeof event['stack'] === 'string' ? event['stack'].split('\n') : [];
  return [[event['msg'], ...shown].join(' '), ...calls].map(printable).join('\n');
}

/** Loaded on demand, since most nodes run without a terminal. */
function prettifier(): (line: string) => string {
  const { prettyFactory } = createRequire(import.meta.url)('pino-pretty') as typeof pinoPretty;
  return prettyFactory({
    colorize: process.stderr.isTTY === true && process.stderr.hasColors(),
    hideObject: true,
    messageFormat: eventLine,
    translateTime: 'HH:MM:ss.l',
  });
}
