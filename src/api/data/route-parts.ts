import type { AnswerWriter } from '../../network/http/answers.js';
import type { BodyReader } from '../../network/http/bodies.js';
import type { InFlight } from '../../network/http/connections.js';
import type { RequestAdmission } from '../../network/http/request-admission.js';
import type { CallCounts } from '../calls/call-counts.js';
import type { MemberList } from '../calls/member-list.js';
import type { ValueChanges } from '../calls/value-changes.js';
import type { Core } from '../parts/core.js';
import type { Waits } from './waits.js';

/** What the routes for clients share. */
export interface RouteParts {
  readonly core: Core;
  readonly bodies: BodyReader;
  readonly answers: AnswerWriter;
  readonly admission: RequestAdmission;
  readonly counts: CallCounts;
  readonly changes: ValueChanges;
  /** Client writes in progress, counted from the start of the request until the response. */
  readonly writes: InFlight;
  readonly waits: Waits;
  readonly memberList: MemberList;
}
