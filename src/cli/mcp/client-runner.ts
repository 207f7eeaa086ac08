import type { Client } from '../../client/client.js';
import type { Outage } from '../../mcp/contact.js';
import { explained, interrupted, marked, NO_MAJORITY_MS, needsCluster, runWatched } from '../../mcp/outages.js';
import type { ToolAnswer } from '../../mcp/tool.js';
import { isImpatient, isPlainRead, runTool, type ToolCall, waitMsOf } from '../../mcp/tool-call.js';
import { Followed, outageOf } from './followed.js';
import { Reach } from './reach.js';

/** Runs calls as a client of a cluster, and reads the followed prefixes from mirrors. */
export class ClientRunner {
  readonly followed: Followed;
  readonly #notes: Client;
  readonly #reach: Reach;

  constructor(notes: Client, prefixes: readonly string[] = []) {
    this.followed = new Followed(notes, prefixes);
    this.#notes = notes;
    this.#reach = new Reach(notes);
  }

  async run(call: ToolCall): Promise<ToolAnswer> {
    const mirrors = this.followed.mirrorsOf(call);
    if (mirrors === undefined) return this.#runOnCluster(call);
    const before = waitMsOf(call) === 0 ? outageOf(mirrors) : undefined;
    return marked(call, await this.#runWatched(call, this.followed), outageOf(mirrors) ?? before);
  }

  async #runOnCluster(call: ToolCall): Promise<ToolAnswer> {
    const reach = this.#reach;
    const outage = await this.#whyUnreachable();
    if (outage !== undefined) throw needsCluster(outage, 'not_reachable');
    void reach.check();
    try {
      const answer = await this.#runWatched(call);
      if (isPlainRead(call) || Object(answer).quorum === false) await reach.check();
      return marked(call, answer, reach.cutOff);
    } catch (error) {
      reach.failed(error);
      throw explained(error, reach.cutOff);
    }
  }

  #whyUnreachable(): Promise<Outage | undefined> {
    return this.#reach.whyUnreachable(outageOf(this.followed.mirrors)?.sinceMs);
  }

  /**
   * Ends the call once a mirror has lost contact and no node responds, and ends a read or a wait that finds no majority.
   * Otherwise the client's own retries apply. A call on the `copy` needs the cluster only for values that didn't fit.
   */
  #runWatched(call: ToolCall, copy?: Followed): Promise<ToolAnswer> {
    const notes = this.#notes;
    const reach = this.#reach;
    const look = async (overdueMs: number): Promise<void> => {
      const usesMirrors = this.followed.mirrors.length > 0 && (copy === undefined || overdueMs > 0);
      const outage = usesMirrors ? await this.#whyUnreachable() : undefined;
      if (outage !== undefined) throw interrupted(call, outage, 'not_reachable');
      if (!isImpatient(call) || overdueMs < NO_MAJORITY_MS) return;
      await reach.check();
      if (reach.cutOff !== undefined && reach.unreachable === undefined) throw interrupted(call, reach.cutOff);
    };
    return runWatched(call, (watched) => runTool(watched, { notes, copy }), look);
  }
}
