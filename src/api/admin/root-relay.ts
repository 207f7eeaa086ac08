import type { IncomingMessage } from 'node:http';
import { formatHostPort, type HostPort, sameHostPort } from '../../basics/address.js';
import { setNewest } from '../../basics/bounded.js';
import { NO_BYTES } from '../../basics/entry.js';
import { ERROR_HEADER } from '../../contract/http-api.js';
import type { MemberTable } from '../../gossip/peers/member-table.js';
import { JSON_TYPE, type RawHeaders, RETRY, type Reply, textReply } from '../../network/http/replies.js';
import { parseTarget, percentDecode } from '../../network/http/request-target.js';
import type { DialTls } from '../../network/transport/dialing.js';
import { PeerConnections } from '../../network/transport/peer-connections.js';
import { ATTEMPT_MS, type PeerAnswer } from '../../network/transport/peer-link.js';
import { mayManage } from '../../operations/authority.js';
import { overflowsOf } from '../../ports/overflows.js';
import type { Metrics } from '../../ports/ports.js';
import type { RouteRequest } from '../calls/route-request.js';

/** Marks a request that a volunteer has passed on. A root without an admin token rejects any request with `Via`. */
const VIA = '1.1 repram-volunteer';
const CONNECT_MS = 2000;
/** A merge takes up to 8 s, and the commands wait for 10 s. */
const COMMAND_MS = 9000;
const READ_MS = 2000;
const MAX_ANSWER_BYTES: number = 64 * 1024;
/** Maximum number of operations whose root is remembered. The oldest is dropped first. */
const MAX_STARTED = 64;

const PASSED_BACK = ['Location', 'Retry-After', 'WWW-Authenticate', ERROR_HEADER];
const ONLY_ROOTS = 'Only a root can run this command';

interface Command {
  readonly body?: Uint8Array;
  /** Id of the node that the command stops or removes. It is asked last. */
  readonly subject?: string;
}

/**
 * Passes the admin commands that need a root from a volunteer to a root, which checks its own admin token.
 * `Router` has already checked access to this node.
 */
export class RootRelay {
  readonly #members: MemberTable;
  readonly #tls: DialTls | undefined;
  /** The root that started each operation, by operation id. Bounded by `MAX_STARTED`. */
  readonly #started = new Map<string, HostPort>();
  readonly #overflows;

  constructor(metrics: Metrics, members: MemberTable, tls?: DialTls) {
    this.#members = members;
    this.#tls = tls;
    this.#overflows = overflowsOf(metrics, 'relayed_operations');
  }

  isNeededForGroup(name: string): boolean {
    return !mayManage(this.#members, name);
  }

  hasStarted(operationId: string): boolean {
    return this.#started.has(operationId);
  }

  /** Returns a root's response. Tries the next root only if the request surely wasn't delivered. */
  async pass({ req, res }: RouteRequest, { body = NO_BYTES, subject }: Command = {}): Promise<Reply | undefined> {
    if (req.headers.via?.includes(VIA)) {
      return textReply(503, 'This node is not a root on its own root list. Nothing was changed', RETRY);
    }
    for (const root of this.#roots(subject)) {
      // The operator has given up, so the command must not take effect later.
      if (res.destroyed) return undefined;
      const answer = await this.#send(root, req, body, COMMAND_MS);
      if (answer === 'undelivered') continue;
      const who = `${ONLY_ROOTS}, and the root at ${formatHostPort(root)}`;
      if (answer === 'lost') return textReply(504, `${who} did not answer. Check whether the command ran`);
      if (answer.status >= 400) {
        const text = `${who} answered: ${Buffer.from(answer.body).toString()}`;
        return textReply(answer.status, text, headersOf(answer));
      }
      this.#remember(answer, root);
      return replyWith(answer);
    }
    return textReply(503, `${ONLY_ROOTS}, and this node cannot reach any root. Nothing was changed`, RETRY);
  }

  /**
   * Answers a read of an operation that was started through this node, by asking the root. Gossip may not have brought
   * the operation yet, or this node may still have an earlier one with the same id.
   *
   * @returns `undefined` if the caller has to reply from its own copy
   */
  async follow({ req }: RouteRequest, operationId: string): Promise<Reply | undefined> {
    const root = this.#started.get(operationId);
    if (root === undefined || req.method !== 'GET' || req.headers.via?.includes(VIA)) return undefined;
    const answer = await this.#send(root, req, NO_BYTES, READ_MS);
    if (typeof answer === 'string') this.#started.delete(operationId);
    return typeof answer === 'string' || answer.status !== 200 ? undefined : replyWith(answer);
  }

  /** Returns the listed addresses, with the live roots first. */
  #roots(subject: string | undefined): readonly HostPort[] {
    const last = subject === undefined ? undefined : this.#members.rootAddressOf(subject);
    const alive = this.#members.live().filter(({ isRoot, state }) => isRoot && state === 'alive');
    const rankOf = (root: HostPort): number => {
      if (last !== undefined && sameHostPort(root, last)) return 2;
      return alive.some(({ address }) => sameHostPort(address, root)) ? 0 : 1;
    };
    return (this.#members.roots.list?.roots ?? []).toSorted((a, b) => rankOf(a) - rankOf(b));
  }

  async #send(
    root: HostPort,
    { method, url = '', headers: { authorization } }: IncomingMessage,
    body: Uint8Array,
    answerMs: number,
  ): Promise<PeerAnswer | 'undelivered' | 'lost'> {
    const { path = '', query = '' } = parseTarget(url) ?? {};
    let isConnected = false;
    const onTaken = (): void => {
      isConnected = true;
    };
    const connections = new PeerConnections(root, () => undefined, ATTEMPT_MS.wan, this.#tls);
    const result = await connections.post(
      {
        method,
        path: query === '' ? path : `${path}?${query}`,
        headers: { via: VIA, ...(authorization !== undefined && { authorization }) },
        body,
        timeoutMs: CONNECT_MS,
        patience: { answerMs, onTaken },
        lane: 'join',
      },
      MAX_ANSWER_BYTES,
    );
    connections.close();
    if ('answer' in result) return result.answer;
    return isConnected && result.tlsFault === undefined ? 'lost' : 'undelivered';
  }

  #remember({ headers: { location } }: PeerAnswer, root: HostPort): void {
    const id = typeof location === 'string' ? percentDecode(location.slice(location.lastIndexOf('/') + 1)) : undefined;
    if (id === undefined) return;
    setNewest(this.#started, id, root, MAX_STARTED, this.#overflows);
  }
}

function headersOf({ headers }: PeerAnswer): RawHeaders {
  return PASSED_BACK.flatMap((name) => {
    const value = headers[name.toLowerCase()];
    return typeof value === 'string' ? [name, value] : [];
  });
}

function replyWith(answer: PeerAnswer): Reply {
  return { status: answer.status, headers: [...JSON_TYPE, ...headersOf(answer)], body: answer.body };
}
