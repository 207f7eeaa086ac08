// Admin routes for migrations, in which one node replaces another.

import { MAX_ID_BYTES } from '../../basics/limits.js';
import { isName } from '../../basics/text.js';
import { didYouMean } from '../../config/similar-names.js';
import { MIGRATIONS_PATH, pathSegment } from '../../network/envelope/paths.js';
import { jsonReply, type Reply, textReply } from '../../network/http/replies.js';
import { saysTargetIsDown } from '../../operations/migration/away-targets.js';
import type { CancelAnswer, MigrationAnswer, MigrationWish } from '../../operations/migration/migrations.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';
import { type JsonObject, parseJsonObject } from '../../wire/fields.js';
import type { Operation } from '../../wire/message.js';
import type { RouteRequest } from '../calls/route-request.js';
import type { ClusterMigration, ClusterOperation } from '../client/answers.js';
import { migrationOf } from '../client/migration.js';
import type { AdminParts } from './admin-parts.js';

/** Converts an operation to its JSON form for clients. */
export function operationJson(
  { core: { clock }, abortAfterMs }: AdminParts,
  { id, kind, target, state, steps, by, beganMs, changedMs }: Operation,
): ClusterOperation {
  const isoTime = (clusterMs: number, laterMs = 0): string =>
    new Date(clock.wallAt(clock.ownAt(clusterMs)) + laterMs).toISOString();
  // The deadline isn't part of the gossiped text, because every node overwrites a text that it doesn't know.
  const withDeadline = (detail: string): string =>
    state === 'running' && saysTargetIsDown(detail) ? `${detail} by ${isoTime(changedMs, abortAfterMs)}` : detail;
  return {
    id,
    kind,
    target,
    state,
    steps: steps.map(({ name, state, detail }) => ({ name, state, detail: withDeadline(detail) })),
    by,
    began_at: isoTime(beganMs),
    changed_at: isoTime(changedMs),
  };
}

/** Maximum request body size. It fits two ids even if every character is escaped. */
export const MAX_WISH_BYTES = 4096;
const FIELDS = ['source', 'target', 'dry_run'] as const;
const FORM = '{ "source": ID, "target": ID, "dry_run": false }';

const REFUSAL_STATUS: Readonly<
  Record<Exclude<MigrationAnswer['kind'], 'accepted' | 'possible' | 'needs-root'>, number>
> = {
  unknown: 404,
  refused: 409,
  'no-answer': 504,
};

export function listMigrations(parts: AdminParts): Reply {
  return jsonReply(200, { migrations: parts.core.migrations.all().map((each) => migrationJson(parts, each)) });
}

export async function showMigration(parts: AdminParts, request: RouteRequest): Promise<Reply> {
  const id = request.subject;
  const relayed = await parts.relay.follow(request, id);
  if (relayed !== undefined) return relayed;
  const operation = parts.core.migrations.get(id);
  if (operation === undefined) return textReply(404, unknownMigration(id));
  return jsonReply(200, migrationJson(parts, operation));
}

export async function beginMigration(parts: AdminParts, request: RouteRequest): Promise<Reply | undefined> {
  const body = await request.body();
  const wish = wishIn(body);
  if (!wish.ok) return textReply(400, wish.detail ?? 'Bad request');
  const { source, target, dryRun } = wish.value;
  const answer = await parts.core.migrations.begin({ source, target }, { dryRun });
  if (answer.kind === 'needs-root') return parts.relay.pass(request, { body, subject: source });
  if (answer.kind === 'possible') return jsonReply(200, { status: 'possible', source, target });
  if (answer.kind !== 'accepted') return textReply(REFUSAL_STATUS[answer.kind], `Cannot migrate: ${answer.reason}`);
  const location = `${MIGRATIONS_PATH}/${pathSegment(answer.operation.id)}`;
  return jsonReply(202, migrationJson(parts, answer.operation), ['Location', location]);
}

export async function cancelMigration(parts: AdminParts, request: RouteRequest): Promise<Reply | undefined> {
  const { core, relay } = parts;
  const id = request.subject;
  const answer = relay.hasStarted(id) ? 'needs-root' : await core.migrations.cancel(id);
  if (answer === 'needs-root') return relay.pass(request);
  const operation = core.migrations.get(id);
  if (answer === 'unknown' || operation === undefined) return textReply(404, unknownMigration(id));
  if (answer === 'cancelled') return jsonReply(202, migrationJson(parts, operation));
  return textReply(...cancelRefusal(answer, operation));
}

function migrationJson(parts: AdminParts, operation: Operation): ClusterMigration {
  return migrationOf(operationJson(parts, operation));
}

function unknownMigration(id: string): string {
  return `Migration ${quoted(id)} not found`;
}

function cancelRefusal(
  answer: Exclude<CancelAnswer, 'cancelled' | 'unknown' | 'needs-root'>,
  { by, state }: Operation,
): readonly [status: number, text: string] {
  if (answer === 'unreachable') return [504, `The migration target ${quoted(by)} is not responding: try again`];
  const why = state === 'running' ? 'it has already reached the cutover' : `it has already finished (${state})`;
  return [409, `Cannot cancel the migration: ${why}`];
}

function wishIn(bytes: Uint8Array): Parsed<MigrationWish & { readonly dryRun: boolean }> {
  const wish = parseJsonObject(bytes, { maxBytes: MAX_WISH_BYTES, maxValues: MAX_WISH_BYTES });
  if (wish === undefined) return refuse(`The body must be a JSON object: ${FORM}`);
  const unknown = Object.keys(wish).find((name) => !FIELDS.some((known) => known === name));
  if (unknown !== undefined) {
    return refuse(`Expected ${FORM}, but got the unknown field ${quoted(unknown)}${didYouMean(unknown, FIELDS)}`);
  }
  const source = idIn(wish, 'source');
  const target = idIn(wish, 'target');
  if (!source.ok) return source;
  if (!target.ok) return target;
  const { dry_run: dryRun = false } = wish;
  if (typeof dryRun !== 'boolean') return refuse('Invalid dry_run: must be true or false');
  return accept({ source: source.value, target: target.value, dryRun });
}

function idIn(wish: JsonObject, field: 'source' | 'target'): Parsed<string> {
  const id = wish[field];
  if (id === undefined) return refuse(`Missing field ${field}. Expected ${FORM}`);
  return isName(id) ? accept(id) : refuse(`Invalid ${field}: must be a node id of 1 to ${MAX_ID_BYTES} bytes of text`);
}
