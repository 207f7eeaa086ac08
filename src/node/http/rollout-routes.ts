import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Serving } from '../../gossip/serving.js';
import type { VoterKeeper } from '../../gossip/voting/voter-keeper.js';
import type { Arrival } from '../../omega/arrival.js';
import type { Operations } from '../../operations/operations.js';
import { type NextAnswer, nextNode } from '../../operations/rollout.js';
import { isRead, READ_METHODS, replyJson, replyMethodNotAllowed } from './replies.js';

const STOPPING: NextAnswer = { ok: false, detail: 'the node that was asked stops' };

/** What a change that goes from node to node needs to know, and the word that begins a cluster. Who may was decided before. */
export class RolloutRoutes {
  readonly #arrival: Pick<Arrival, 'begin'>;
  readonly #voters: Pick<VoterKeeper, 'beginNow'>;
  readonly #operations: Pick<Operations, 'nodes' | 'tasks'>;
  readonly #serving: Pick<Serving, 'isDraining'>;

  constructor(
    arrival: Pick<Arrival, 'begin'>,
    voters: Pick<VoterKeeper, 'beginNow'>,
    operations: Pick<Operations, 'nodes' | 'tasks'>,
    serving: Pick<Serving, 'isDraining'>,
  ) {
    this.#arrival = arrival;
    this.#voters = voters;
    this.#operations = operations;
    this.#serving = serving;
  }

  async next(req: IncomingMessage, res: ServerResponse): Promise<void> {
    if (!isRead(req)) return replyMethodNotAllowed(req, res, READ_METHODS);
    const answer = nextNode(await this.#operations.nodes(), this.#operations.tasks());
    replyJson(req, res, 200, this.#serving.isDraining ? STOPPING : answer);
  }

  begin(req: IncomingMessage, res: ServerResponse): void {
    if (req.method !== 'POST') return replyMethodNotAllowed(req, res, 'POST, OPTIONS');
    const hasBegun = [this.#arrival.begin(), this.#voters.beginNow()].includes(true);
    replyJson(req, res, 200, { status: hasBegun ? 'begun' : 'in_a_cluster' });
  }
}
