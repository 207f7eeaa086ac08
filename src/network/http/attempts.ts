import { REQUEST_ID_HEADER } from '../../contract/http-api.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';
import { type RequestId, readRequestId } from '../../wire/request-id.js';
import { type Deadline, parseDeadline } from './deadlines.js';

/** `REQUEST_ID_HEADER` as it appears in parsed headers. */
export const REQUEST_ID_FIELD: string = REQUEST_ID_HEADER.toLowerCase();

export const REQUEST_ID_FORM =
  'a random id of 16 to 64 letters, digits, - or _, optionally followed by .SERIAL.OLDEST[.SINCE] with OLDEST at most SERIAL';

/** What makes it safe to repeat a change. */
export interface Attempt {
  readonly deadline: Deadline | undefined;
  readonly requestId: RequestId | undefined;
  /** Whether the client may repeat a plain write on another node. */
  readonly mayFailOver?: boolean;
}

const FAILOVER = /(?:^|&)failover=true(?:&|$)/;

/** Runs for every write, so it doesn't parse the query. */
export function mayFailOverIn(query: string): boolean {
  return query !== '' && FAILOVER.test(query);
}

type Header = string | readonly string[] | undefined;

export function parseAttempt(deadlineText: Header, idText: Header): Parsed<Attempt> {
  const deadline = parseDeadline(deadlineText);
  if (!deadline.ok) return deadline;
  const requestId = idText === undefined ? undefined : readRequestId(String(idText));
  if (idText !== undefined && requestId === undefined)
    return refuse(`Invalid request id ${quoted(String(idText))}: expected ${REQUEST_ID_FORM}`);
  return accept({ deadline: deadline.value, requestId });
}
