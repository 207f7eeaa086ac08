import { z } from 'zod';
import { time, whole } from '../../runtime/schema-parts.js';
import { parseJsonText } from '../../wire/fields.js';
import { DETAILS } from '../events/event-json.js';
import { isNodeEventKind, NODE_EVENT_KINDS, NODE_EVENTS, type StreamEvent } from '../events/node-event.js';

const base = z.looseObject({
  id: whole,
  at: time,
  kind: z.string(),
});

/** Returns a schema that matches every event this release knows. */
export function eventSchema(): z.ZodType {
  const bySubject = Object.entries(DETAILS).map(([subject, details]) => {
    const kinds = NODE_EVENT_KINDS.filter((kind) => NODE_EVENTS[kind] === subject);
    return base.extend({ kind: z.enum(kinds.length > 0 ? kinds : [subject]), ...details.shape });
  });
  return z.union(bySubject);
}

function subjectOf(kind: string): keyof typeof DETAILS | undefined {
  if (kind === 'hello' || kind === 'gap') return kind;
  return isNodeEventKind(kind) ? NODE_EVENTS[kind] : undefined;
}

/** Parses an event's data. Returns `unknown` for a kind added by a later release, and `malformed` for invalid data. */
export function readEvent(data: string): StreamEvent | 'unknown' | 'malformed' {
  const event = base.safeParse(parseJsonText(data, Number.POSITIVE_INFINITY));
  if (!event.success) return 'malformed';
  const subject = subjectOf(event.data.kind);
  if (subject === undefined) return 'unknown';
  return DETAILS[subject].safeParse(event.data).success ? (event.data as unknown as StreamEvent) : 'malformed';
}
