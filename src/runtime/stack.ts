import { readFileSync } from 'node:fs';
import { SourceMap } from 'node:module';
import { orElse } from '../basics/error.js';

/** Matches a V8 stack frame and captures the text before the location, then the file, line and column. */
const CALL = /^(\s+at (?:[^(/\\]*\()?)(?:file:\/\/)?(.+):(\d+):(\d+)/gm;

/** Source maps by file, or `undefined` for a file without one. Bounded by the number of files in this program. */
const maps = new Map<string, SourceMap | undefined>();

/**
 * Maps the frames of a stack trace from the bundle back to the source. Source maps are loaded on the first error,
 * whereas Node's built-in support would load them at every start.
 */
export function inSource(calls: string): string {
  return calls.replace(CALL, (call, before: string, file: string, line: string, column: string) => {
    const origin = mapOf(file)?.findOrigin(Number(line), Number(column));
    if (origin === undefined || !('fileName' in origin)) return call;
    return `${before}${origin.fileName}:${origin.lineNumber}:${origin.columnNumber}`;
  });
}

function mapOf(file: string): SourceMap | undefined {
  const read = () => new SourceMap(JSON.parse(readFileSync(`${file}.map`, 'utf8')));
  if (!maps.has(file)) maps.set(file, orElse(read, undefined));
  return maps.get(file);
}
