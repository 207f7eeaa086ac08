import { listed } from '../basics/text.js';
import type { PresenceFinding } from '../gossip/membership/presence.js';
import { isOurs, isUpstream, type Member } from '../gossip/peers/member.js';
import { mustConfirm } from './authority.js';
import type { NodeAnswer } from './node-answer.js';
import type { RunnableStep, StepResult } from './operation-runner.js';
import type { Parts } from './parts.js';

/** Timeout for checking whether the node is up. */
const CONFIRM_MS = 2500;
/** Timeout for a status query. */
export const ASK_MS = 1000;
/** Maximum number of attempts per step, with a delay of `AGAIN_MS` between them. */
const ATTEMPTS = 6;
/** Maximum number of checks for whether the attached nodes have found a new parent. */
const ATTEMPTS_OF_ORPHANS = 12;
const AGAIN_MS = 250;

export interface RemovalOptions {
  readonly force: boolean;
  /**
   * Set if another manager has taken the node's slot. Skips the majority check, which could fail because dead managers
   * may outnumber the live ones. The healer applies its own safety rule instead.
   */
  readonly isReplaced?: true;
  /** Set if no operator asked for this forced removal. A node that turns out to be running then stays a member. */
  readonly isAutomatic?: true;
}

export interface RemovalParts extends Pick<Parts, 'clock' | 'cluster' | 'askNode'> {
  /** Takes over or closes the running operations of a node that is gone. Returns how many there were. */
  readonly endOperationsOf: (nodeId: string) => number;
}

/** The steps that remove a node from the cluster. Every step is idempotent, so this node or another can repeat it. */
export class Removal {
  readonly #parts: RemovalParts;
  readonly #id: string;
  readonly #options: RemovalOptions;
  readonly #finding: PresenceFinding | undefined;
  #member: Member | undefined;
  /** The nodes attached to the removed node, if it could still report them. */
  #children: readonly string[] = [];
  #keptBefore = 0;

  /**
   * @param finding the result of an earlier presence check, if any
   * @param member the node to remove. Pass it if only other nodes know it
   */
  constructor(
    parts: RemovalParts,
    id: string,
    options: RemovalOptions,
    finding: PresenceFinding | undefined,
    member: Member | undefined = parts.cluster.members.get(id),
  ) {
    this.#finding = finding;
    this.#parts = parts;
    this.#id = id;
    this.#options = options;
    this.#member = member;
  }

  get steps(): readonly RunnableStep[] {
    return [
      { name: 'confirm', isVital: true, run: (tell) => this.#confirm(tell) },
      { name: 'tell', run: () => this.#tell() },
      { name: 'disconnect', run: () => this.#disconnect() },
      { name: 'judge-writes', run: () => this.#judgeWrites() },
      { name: 'drop-kept', run: () => this.#dropKept() },
      { name: 'orphans', run: () => this.#orphans() },
      { name: 'verify', run: () => this.#verify() },
    ];
  }

  get #isBarred(): boolean {
    return this.#member === undefined || this.#member.state === 'removed';
  }

  /**
   * Checks that the node is down. If a running node is removed by force, first fetches the list of its attached nodes.
   */
  async #confirm(tell: (detail: string) => void): Promise<StepResult> {
    const { askNode } = this.#parts;
    const member = this.#member;
    if (member === undefined || this.#isBarred) return { state: 'skipped', detail: 'already removed' };
    const { presence, detail } = await this.#findOut(member, tell);
    if (presence === 'unavailable') return { state: 'done', detail: `unavailable: ${detail}` };
    if (this.#options.isAutomatic && (presence === 'available' || presence === 'slow'))
      return { state: 'failed', detail: `${presence}: ${detail}` };
    if (!this.#options.force)
      return {
        state: 'failed',
        detail: `${presence}: ${detail}; use --force (force=true in the API) to remove it anyway`,
      };
    if (presence !== 'unknown' && this.#mustConfirm(member.id))
      this.#children = (await askNode(member.address, ASK_MS))?.children ?? [];
    return { state: 'done', detail: `${presence}: ${detail}; removed by force` };
  }

  /** Unless forced, waits for the failure detector's verdict on an unresponsive node. */
  #findOut(member: Member, tell: (detail: string) => void): Promise<PresenceFinding> | PresenceFinding {
    if (this.#finding !== undefined && this.#finding.presence !== 'unknown') return this.#finding;
    const { presence } = this.#parts.cluster;
    if (this.#options.force) return presence.find(member, CONFIRM_MS);
    return presence.findForCertain(member, CONFIRM_MS, (detail) =>
      tell(`waiting for the node to answer or be marked dead: ${detail}`),
    );
  }

  async #tell(): Promise<StepResult> {
    const { cluster } = this.#parts;
    const { force, isAutomatic = false } = this.#options;
    this.#keptBefore = cluster.upstream.hints.keptFor(this.#id);
    if (this.#isBarred && force && !isAutomatic) cluster.roster.makeRemovalFinal(this.#id);
    const tombstone = this.#isBarred
      ? cluster.members.tombstones.get(this.#id)
      : cluster.roster.remove(this.#id, this.#member, isAutomatic);
    if (tombstone === undefined) return { state: 'failed', detail: 'the node is no longer known' };
    let detail = '';
    const lacking = await this.#untilNone(async () => {
      const reach = await cluster.notices.announce(tombstone);
      detail = `${reach.taken} of ${reach.taken + reach.lacking.length} members acknowledged the removal`;
      return reach.lacking.filter((id) => this.#mustConfirm(id));
    });
    if (lacking.length === 0) return { state: 'done', detail };
    return { state: 'failed', detail: `${detail}; missing: ${listed(lacking)}` };
  }

  #mustConfirm(id: string): boolean {
    const { members } = this.#parts.cluster;
    const member = members.get(id);
    return member === undefined ? !members.roots.isOpen : mustConfirm(members, member, this.#member);
  }

  /** Doesn't check that the connections stay closed, because a node without peers keeps dialling its seeds. */
  async #disconnect(): Promise<StepResult> {
    const address = this.#member?.address;
    if (address === undefined) return { state: 'skipped', detail: 'the node is no longer known' };
    const wasOpen = this.#parts.cluster.roster.disconnect(address);
    return {
      state: 'done',
      detail: wasOpen ? 'closed the connections to the node' : 'no connections to the node remain',
    };
  }

  async #judgeWrites(): Promise<StepResult> {
    const verdict = this.#parts.cluster.writer.verdictAfter(this.#id);
    if (verdict === undefined || verdict.waited === 0) return { state: 'skipped', detail: 'no writes were waiting' };
    return {
      state: 'done',
      detail: `waiting writes: ${verdict.waited}, answered immediately: ${verdict.answered}`,
    };
  }

  async #dropKept(): Promise<StepResult> {
    const left = this.#parts.cluster.upstream.hints.keptFor(this.#id);
    if (left > 0) return { state: 'failed', detail: `writes still queued for the node: ${left}` };
    return { state: 'done', detail: `queued writes dropped: ${this.#keptBefore}` };
  }

  /** Waits for the removed node's attached nodes to find a new parent, which they do on their own. */
  async #orphans(): Promise<StepResult> {
    const operations = this.#parts.endOperationsOf(this.#id);
    const ended = operations === 0 ? '' : `; closed or took over ${operations} of its operations`;
    if (this.#children.length === 0) {
      return { state: 'done', detail: `any attached nodes will reattach automatically${ended}` };
    }
    const lost = await this.#untilNone(async () => {
      const answers = await this.#answers();
      const carried = new Set(answers.flatMap(({ answer }) => answer?.children ?? []));
      return this.#children.filter((id) => !carried.has(id));
    }, ATTEMPTS_OF_ORPHANS);
    const detail = `${this.#children.length - lost.length} of ${this.#children.length} attached nodes have reattached`;
    if (lost.length === 0) return { state: 'done', detail: detail + ended };
    return { state: 'failed', detail: `${detail}; missing: ${listed(lost)}${ended}` };
  }

  /**
   * Checks that no member still lists the node. Upstream nodes don't support removal, and list it until their own
   * probes fail. On an open network, only roots and voters are asked.
   */
  async #verify(): Promise<StepResult> {
    let upstream: readonly string[] = [];
    let asked = 0;
    const wrong = await this.#untilNone(async () => {
      const answers = await this.#answers(({ id }) => this.#mustConfirm(id));
      asked = answers.length;
      const listing = answers.filter(({ answer }) => answer === undefined || answer.peers.includes(this.#id));
      upstream = listing.filter(({ member }) => isUpstream(member)).map(({ member }) => member.id);
      return listing.filter(({ member }) => isOurs(member)).map(({ member }) => member.id);
    });
    const note = upstream.length === 0 ? '' : `; these upstream nodes will drop it later: ${listed(upstream)}`;
    if (wrong.length > 0) return { state: 'failed', detail: `not confirmed by ${listed(wrong)}${note}` };
    return { state: 'done', detail: `no member lists the node (${asked - upstream.length} checked)${note}` };
  }

  async #answers(
    isAsked: (member: Member) => boolean = () => true,
  ): Promise<readonly { readonly member: Member; readonly answer: NodeAnswer | undefined }[]> {
    const { cluster, askNode } = this.#parts;
    const members = cluster.members.live().filter(isAsked);
    return Promise.all(members.map(async (member) => ({ member, answer: await askNode(member.address, ASK_MS) })));
  }

  /** Retries `find` until it returns nothing or the attempts run out. Returns the last result. */
  async #untilNone(find: () => Promise<readonly string[]>, attempts = ATTEMPTS): Promise<readonly string[]> {
    for (let attempt = 1; ; attempt++) {
      const found = await find();
      if (found.length === 0 || attempt === attempts) return found;
      await this.#parts.clock.sleep(AGAIN_MS);
    }
  }
}
