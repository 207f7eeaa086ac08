import { createRequire } from 'node:module';
import { pino } from 'pino';
import type pinoPretty from 'pino-pretty';
import { printable } from '../basics/text.js';
import { faultText } from '../omega/ports.js';
import type { Log, Metrics } from '../ports/ports.js';
import { inSource } from './stack.js';
import { type LineEvents, standardError } from './standard-error.js';

export interface LogOptions {
  readonly level: 'debug' | 'info' | 'warn' | 'error';
  /** `auto` means pretty if standard error is a terminal, and JSON otherwise. */
  readonly format: 'auto' | 'json' | 'pretty';
  /** Returns the node's own URL. It is added to each line that advises a `command`. */
  readonly url?: () => string;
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
      formatters: { log: (fields) => ('command' in fields ? { ...fields, url: options.url?.() } : fields) },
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
