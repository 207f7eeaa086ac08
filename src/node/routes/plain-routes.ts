import type { Socket } from 'node:net';
import { DATA_PREFIX } from '../../client/http-api.js';
import type { Log } from '../../gossip/ports/ports.js';
import { isKey } from '../../gossip/wire/fields.js';
import type { Core } from '../core.js';
import type { UnreadAnswers } from '../http/answers.js';
import type { OnAnswer, PlainFields, PlainHandler, PlainRequest } from '../http/fast-lane.js';
import { CUT_OFF, type HttpReply, logFailure } from '../http/replies.js';
import type { RequestAdmission } from '../http/request-admission.js';
import { parseTarget, percentDecode } from '../http/request-target.js';
import type { ClientAccess } from './client-access.js';
import { type DataRoutes, ttlOf } from './data-routes.js';

/**
 * Values up to this size are copied into the response. Larger ones go through node:http, which sends them without
 * copying.
 */
const MAX_COPIED_BYTES = 16 * 1024;

interface PlainRouteParts {
  readonly log: Log;
  readonly core: Pick<Core, 'store' | 'serving' | 'gossip' | 'tree'>;
  readonly admission: RequestAdmission;
  readonly access: ClientAccess;
  readonly data: DataRoutes;
  readonly unread: UnreadAnswers;
}

/**
 * The fast lane's handler for simple reads and writes, with the same results as `Router`. Everything else falls through
 * to the router, including requests that will be rejected, so that rejections live in one place.
 */
export class PlainRoutes implements PlainHandler {
  readonly #parts: PlainRouteParts;

  constructor(parts: PlainRouteParts) {
    this.#parts = parts;
  }

  answer(request: PlainRequest, body: Buffer, socket: Socket, onAnswer: OnAnswer): boolean {
    const { method, url, fields } = request;
    if (!fields.isUsual || !url.startsWith(DATA_PREFIX)) return false;
    const { core, access } = this.#parts;
    if (access.isAsked || core.serving.refusal !== undefined) return false;
    const target = parseTarget(url);
    if (target === undefined) return false;
    const path = target.path.slice(DATA_PREFIX.length);
    // A GET doesn't store its key, so the key can be a substring of the request. Other requests get a copy from
    // `percentDecode`.
    const key = method === 'GET' && !path.includes('%') ? path : percentDecode(path);
    if (!isKey(key)) return false;
    if (method === 'PUT') return this.#write(key, target.query, fields, body, socket, onAnswer);
    const isRead = method === 'GET' && target.query === '' && body.length === 0 && fields.condition === undefined;
    return isRead && this.#read(key, socket, onAnswer);
  }

  failed(request: PlainRequest, error: unknown): HttpReply {
    logFailure(this.#parts.log, request, error);
    return { status: 500, headers: ['Content-Type', 'text/plain; charset=utf-8'], body: Buffer.from('Internal error') };
  }

  unread(socket: Socket): void {
    this.#parts.unread.followWritten(socket);
  }

  #read(key: string, socket: Socket, onAnswer: OnAnswer): boolean {
    const { core, admission, data } = this.#parts;
    const answer = data.answerTo(core.store.get(key));
    if (answer.body.byteLength > MAX_COPIED_BYTES || !admission.admitsPlain(socket)) return false;
    onAnswer(this.#marked(answer));
    return true;
  }

  #marked(answer: HttpReply): HttpReply {
    return this.#parts.core.tree.isCutOff ? { ...answer, headers: [...answer.headers, ...CUT_OFF] } : answer;
  }

  #write(
    key: string,
    query: string,
    { ttl: field, condition }: PlainFields,
    body: Buffer,
    socket: Socket,
    onAnswer: OnAnswer,
  ): boolean {
    const { admission, data } = this.#parts;
    const ttl = ttlOf(query, field);
    if (!ttl.ok || !admission.admitsPlain(socket)) return false;
    data.writes.begin();
    try {
      data.write(key, body, ttl.value, condition, (answer) => {
        data.writes.end();
        onAnswer(this.#marked(answer));
      });
    } catch (error) {
      data.writes.end();
      throw error;
    }
    return true;
  }
}
