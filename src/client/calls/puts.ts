import { dataPath, type RequestBody } from '../arguments.js';
import { isUnconfirmed, type NodeRequest, withQuery } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import { AGAIN_MS } from '../connection/retry-policy.js';
import { unconfirmedAfter } from '../doubt.js';
import type { ClientAnswer } from '../entry.js';
import { ClientError, Unconfirmed } from '../errors.js';
import { pause } from '../time.js';
import { type AskedTtl, askedTtl, checkExact } from '../ttls.js';
import type { Written } from '../types.js';
import { ChangeLists } from './change-lists.js';

/** The longest pause before an unconfirmed write is repeated. */
const MAX_PAUSE_MS = 1000;

export interface PlainPut extends Pick<NodeRequest, 'signal' | 'timeoutMs'> {
  readonly key: string;
  /** In seconds. */
  readonly ttl: number | undefined;
  /** For these two, `undefined` means true if the node can promise it. */
  readonly exactTtl: boolean | undefined;
  readonly quorum: boolean | undefined;
  readonly isCache?: boolean | undefined;
  readonly isForced?: boolean | undefined;
  /** The first attempt may share a request with other writes. Not for a forced write. */
  readonly isListed?: boolean | undefined;
}

interface Sent {
  readonly answer: ClientAnswer;
  /** Only an answer shows which kind of node this is. If we guessed wrong, the value has the wrong TTL. */
  readonly hasRightTtl: boolean;
}

/** Sends plain writes, and checks that the node did what the caller asked for. */
export class Puts {
  readonly #nodes: Nodes;
  readonly #lists: ChangeLists;
  /** Whether an upstream node answered the last write. It would replace an exact TTL with its default. */
  #isUpstream = false;

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
    this.#lists = new ChangeLists(nodes);
  }

  async write(put: PlainPut, body: RequestBody): Promise<Written> {
    const { key, ttl: asked, signal, timeoutMs } = put;
    const endMs = performance.now() + (timeoutMs ?? this.#nodes.timeoutMs);
    const failAfterStoring = (error: unknown): never => {
      throw signal?.aborted ? error : unconfirmedAfter(key, error);
    };
    let sent = await this.#send(put, body, put.isListed && !this.#isUpstream ? this.#lists : this.#nodes);
    if (!sent.hasRightTtl) sent = await this.#send(put, body).catch(failAfterStoring);
    const needsRepeat = put.quorum !== false && isUnconfirmed(sent.answer);
    const answer = needsRepeat ? await this.#repeat(put, body, endMs) : sent.answer;
    const quorum = answer.status === 201;
    if (!quorum && put.quorum) throw unconfirmed(key);
    const { ttl = asked ?? 0, version } = isUpstream(answer)
      ? (
          await this.#nodes
            .ask({ type: 'plain', method: 'HEAD', path: dataPath(key), signal, timeoutMs })
            .catch(failAfterStoring)
        ).facts
      : answer.facts;
    checkExact(key, askedTtl('ttl', asked, put.exactTtl ?? !isUpstream(answer)), ttl);
    const written = { key, ttl, quorum, version };
    return asked === undefined || asked === ttl ? written : { ...written, adjusted: ttl > asked ? 'raised' : 'cut' };
  }

  /**
   * Repeats a write until a majority confirms it. Each repeat follows a current read, which waits for a majority.
   * Otherwise the repeats would fill an offline node's outbox. Upstream nodes have no repair, so only a repeat brings
   * the value to a peer that has missed it.
   */
  async #repeat(put: PlainPut, body: RequestBody, endMs: number): Promise<ClientAnswer> {
    const { key, signal } = put;
    const read = {
      type: 'read',
      method: 'HEAD',
      path: dataPath(key),
      value: { key },
      isCurrent: true,
      signal,
    } as const;
    const leftMs = (): number => endMs - performance.now();
    try {
      for (let pauseMs = AGAIN_MS; pauseMs < leftMs(); pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS)) {
        await pause(pauseMs, signal);
        await this.#nodes.ask({ ...read, timeoutMs: leftMs() });
        const { answer, hasRightTtl } = await this.#send({ ...put, timeoutMs: leftMs() }, body);
        if (hasRightTtl && !isUnconfirmed(answer)) return answer;
      }
    } catch (cause) {
      throw cause instanceof ClientError && !signal?.aborted ? unconfirmed(key, { cause }) : cause;
    }
    throw unconfirmed(key);
  }

  #ttlFor({ ttl, exactTtl }: PlainPut, isForUpstream: boolean): AskedTtl {
    return askedTtl('ttl', ttl, exactTtl !== false && !isForUpstream);
  }

  async #send(put: PlainPut, body: RequestBody, sender: Nodes | ChangeLists = this.#nodes): Promise<Sent> {
    const { key, isCache, isForced, signal, timeoutMs } = put;
    const ttl = this.#ttlFor(put, this.#isUpstream);
    const query = [ttl !== undefined && `ttl=${ttl}`, isCache && 'cache=true', isForced && 'force=true'];
    const path = withQuery(dataPath(key), query.filter(Boolean).join('&'));
    const value = { key, ttl, isCache, isForced, isLocal: put.quorum === false };
    const answer = await sender.ask({ type: 'put', method: 'PUT', path, value, body, signal, timeoutMs });
    this.#isUpstream = isUpstream(answer);
    return { answer, hasRightTtl: ttl === this.#ttlFor(put, this.#isUpstream) };
  }
}

/** Upstream nodes report the TTL only on reads. */
function isUpstream({ facts }: ClientAnswer): boolean {
  return facts.ttl === undefined;
}

function unconfirmed(key: string, options?: { readonly cause: unknown }): Unconfirmed {
  return new Unconfirmed(`no majority of the nodes confirmed the write of '${key}'; it may still take effect`, options);
}
