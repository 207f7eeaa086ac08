import { writeSync, write as writeWithCallback } from 'node:fs';
import { promisify } from 'node:util';
import { platformCode } from './platform-code.js';
import { sleep } from './real-time.js';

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
