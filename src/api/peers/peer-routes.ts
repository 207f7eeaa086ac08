import type { IncomingMessage, ServerResponse } from 'node:http';
import { BOOTSTRAP_PATH, MESSAGE_PATH, MUX_HEADER } from '../../network/envelope/paths.js';
import { FIRST_REPORT_MS, PROGRESS_HEADER, REPORT_PERIOD_MS, VALUE_HEADER } from '../../network/envelope/transfers.js';
import { signatureIn } from '../../network/envelope/upstream-signature.js';
import type { PeerReply, RawHeaders, Reply } from '../../network/http/replies.js';
import type { RequestAdmission } from '../../network/http/request-admission.js';
import type { Ports } from '../../ports/ports.js';
import type { RouteRequest } from '../calls/route-request.js';
import { type PeerHandler, type PeerPath, refusesUnsigned, SECRET_FAULTS } from './peer-handler.js';

/** Minimum time between two warnings about joiners. They keep retrying, and anybody can send a join request. */
const WARNING_MS = 60_000;

/** Tells the peer that it can open a WebSocket to multiplex its messages. */
const MUX_OFFER: RawHeaders = [MUX_HEADER, '1'];

interface PeerRouteParts extends Pick<Ports, 'clock' | 'log'> {
  readonly handler: PeerHandler;
  readonly admission: RequestAdmission;
}

/** Serves the peer routes over HTTP. It admits each request, reads the body and returns the reply from `PeerHandler`. */
export class PeerRoutes {
  readonly #parts: PeerRouteParts;
  #warnedMs = Number.NEGATIVE_INFINITY;

  constructor(parts: PeerRouteParts) {
    this.#parts = parts;
  }

  async handle(path: PeerPath, request: RouteRequest): Promise<Reply | undefined> {
    const { handler, admission } = this.#parts;
    const { req, res, isOutsider } = request;
    if (!admission.admitCertificate(req, res, path === BOOTSTRAP_PATH)) return undefined;
    const signature = signatureIn(req.headers);
    const refusal = handler.checkIsSigned(signature);
    if (refusal !== undefined) {
      this.#warnOfJoiner(req, path, refusal);
      return this.#replyWith(request, refusal);
    }
    if (!admission.admitPeer(req, res)) return undefined;
    const sinceMs = performance.now();
    const stopReports = reportProgress(req, res);
    const expected = VALUE_HEADER in req.headers ? await handler.expect(req.headers[VALUE_HEADER]) : undefined;
    try {
      if (typeof expected === 'object') return this.#replyWith(request, expected);
      // The peer may have disconnected during the wait. Reading would then never end.
      if (req.socket.destroyed) return undefined;
      const body = await request.body();
      const ip = path === BOOTSTRAP_PATH ? admission.ipOf(req) : undefined;
      const origin = { address: admission.addressOf(req), ip, headers: req.headers, isOutsider };
      const answer = await handler.answer(path, body, signature, performance.now() - sinceMs, origin);
      this.#warnOfJoiner(req, path, answer);
      return this.#replyWith(request, answer, path === MESSAGE_PATH && answer.status === 200 ? MUX_OFFER : undefined);
    } finally {
      stopReports?.();
      if (typeof expected === 'function') expected();
    }
  }

  #warnOfJoiner(req: IncomingMessage, path: PeerPath, answer: PeerReply): void {
    const { clock, log, admission } = this.#parts;
    const fault = path === BOOTSTRAP_PATH ? SECRET_FAULTS.get(answer) : undefined;
    if (fault === undefined || clock.monotonicMs() - this.#warnedMs < WARNING_MS) return;
    this.#warnedMs = clock.monotonicMs();
    log.warn(`rejected a joining node: ${fault}`, { address: admission.ipOf(req) ?? 'unknown' });
  }

  /** A sender without a valid signature isn't a peer, so the client rate limit applies to it. */
  #replyWith({ req, res }: RouteRequest, answer: PeerReply, extraHeaders: RawHeaders = []): Reply | undefined {
    if (refusesUnsigned(answer) && !this.#parts.admission.admitClient(req, res)) return undefined;
    return { status: answer.status, headers: [...rawHeaders(answer.headers), ...extraHeaders], body: answer.body };
  }
}

/**
 * Tells the sender that its request is still being received, if it asked for that. `BodyReader` rejects a body that
 * stalls, which ends the reports. Returns a function that stops them.
 */
function reportProgress(req: IncomingMessage, res: ServerResponse): (() => void) | undefined {
  // HTTP/1.0, which some proxies use, has no interim responses.
  if (!(PROGRESS_HEADER in req.headers) || req.httpVersion !== '1.1') return undefined;
  const report = (): void => {
    if (res.headersSent || req.socket.destroyed) return;
    res.writeProcessing();
    timer = setTimeout(report, REPORT_PERIOD_MS).unref();
  };
  let timer = setTimeout(report, FIRST_REPORT_MS).unref();
  return () => clearTimeout(timer);
}

function rawHeaders(headers: PeerReply['headers']): RawHeaders {
  const raw: string[] = [];
  for (const name in headers) raw.push(name, headers[name] ?? '');
  return raw;
}
