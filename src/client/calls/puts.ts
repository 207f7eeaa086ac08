import { dataPath, type RequestBody } from '../arguments.js';
import { unconfirmedAfter } from '../connection/faults.js';
import { type NodeRequest, withQuery } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import type { ClientAnswer } from '../entry.js';
import { Unconfirmed } from '../errors.js';
import { type AskedTtl, askedTtl, checkExact } from '../ttls.js';
import type { Written } from '../types.js';

export interface PlainPut extends Pick<NodeRequest, 'signal' | 'timeoutMs'> {
  readonly key: string;
  /** In seconds. */
  readonly ttl: number | undefined;
  /** For these two, `undefined` means true if the node can promise it. */
  readonly exactTtl: boolean | undefined;
  readonly quorum: boolean | undefined;
  readonly isCache?: boolean | undefined;
  readonly isForced?: boolean | undefined;
}

/** Sends plain writes, and checks that the node did what the caller asked for. */
export class Puts {
  readonly #nodes: Nodes;
  /** Whether an upstream node answered the last write. It would replace an exact TTL with its default. */
  #isUpstream = false;

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
  }

  async write(put: PlainPut, body: RequestBody): Promise<Written> {
    const { key, ttl: asked, signal, timeoutMs } = put;
    let [sent, answer] = await this.#send(put, body);
    const failAfterStoring = (error: unknown): never => {
      throw signal?.aborted ? error : unconfirmedAfter(key, error);
    };
    // Only an answer shows which kind of node this is. If we guessed wrong, the value has the wrong TTL.
    if (sent !== this.#ttlFor(put, isUpstream(answer)))
      [sent, answer] = await this.#send(put, body).catch(failAfterStoring);
    const quorum = answer.status === 201;
    if (!quorum && (put.quorum ?? !(answer.isWeak || isUpstream(answer)))) throw unconfirmed(key);
    const { ttl = asked ?? 0, version } = isUpstream(answer)
      ? (await this.#nodes.ask({ method: 'HEAD', path: dataPath(key), signal, timeoutMs }).catch(failAfterStoring))
          .facts
      : answer.facts;
    checkExact(key, sent, ttl);
    const written = { key, ttl, quorum, version };
    return asked === undefined || asked === ttl ? written : { ...written, adjusted: ttl > asked ? 'raised' : 'cut' };
  }

  #ttlFor({ ttl, exactTtl }: PlainPut, isForUpstream: boolean): AskedTtl {
    return askedTtl('ttl', ttl, exactTtl ?? !isForUpstream);
  }

  async #send(put: PlainPut, body: RequestBody): Promise<[AskedTtl, ClientAnswer]> {
    const { key, isCache, isForced, signal, timeoutMs } = put;
    const ttl = this.#ttlFor(put, this.#isUpstream);
    const query = [ttl !== undefined && `ttl=${ttl}`, isCache && 'cache=true', isForced && 'force=true'];
    const path = withQuery(dataPath(key), query.filter(Boolean).join('&'));
    const value = { key, ttl, isCache, isForced };
    const answer = await this.#nodes.ask({ method: 'PUT', path, value, body, signal, timeoutMs });
    this.#isUpstream = isUpstream(answer);
    return [ttl, answer];
  }
}

/** Upstream nodes report the TTL only on reads. */
function isUpstream({ facts }: ClientAnswer): boolean {
  return facts.ttl === undefined;
}

function unconfirmed(key: string): Unconfirmed {
  return new Unconfirmed(`no majority of the nodes confirmed the write of '${key}'; it may still take effect`);
}
