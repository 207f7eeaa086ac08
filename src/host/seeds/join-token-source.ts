import type { HostPort } from '../../basics/address.js';
import { MAX_JOIN_TOKEN_BYTES } from '../../basics/limits.js';
import type { NodeConfig } from '../../config/node-config.js';
import { OPTIONS } from '../../config/options.js';
import { flagOf, variableOf } from '../../config/value-types.js';
import { type JoinTokens, TOKEN_PROBLEMS } from '../../gossip/topology/join-tokens.js';
import type { Joiner } from '../../gossip/topology/joiner.js';
import type { FileRead, Files } from '../../omega/ports.js';
import type { Clock, Log } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import type { Reloads } from '../../runtime/reloads.js';
import { cannotStart, isAwaited } from '../../runtime/start-faults.js';
import { quoted } from '../../runtime/text.js';
import { RefreshedSeeds } from './refreshed-seeds.js';

/**
 * Maximum size of a token file. It is generous so that a file with a second token is reported as malformed rather than
 * too large.
 */
const MAX_FILE_BYTES: number = 2 * MAX_JOIN_TOKEN_BYTES;

const POLL_MS = 2000;

/** The components that validate and use the token. */
interface Holder {
  readonly tokens: Pick<JoinTokens, 'check'>;
  readonly joiner: Pick<Joiner, 'token'>;
  /** Whether the data directory says that this node has joined. It then starts without a token. */
  readonly hasJoined?: () => boolean;
}

/** The file or variable that contains this node's join token. */
export interface TokenPlace {
  /** The file or variable name to show in error messages. */
  readonly name: string;
  read(): Promise<FileRead>;
}

/** Returns the configured token location, if any. */
export function tokenPlaceOf(
  { joinToken: text, joinTokenFile: path }: Pick<NodeConfig, 'joinToken' | 'joinTokenFile'>,
  files: Pick<Files, 'read'>,
): TokenPlace | undefined {
  if (text !== undefined) {
    return { name: variableOf(OPTIONS.joinToken), read: () => Promise.resolve({ kind: 'read', text }) };
  }
  if (path === undefined) return undefined;
  return {
    name: `${flagOf(OPTIONS.joinTokenFile)} ${quoted(path)}`,
    read: () => files.read(path, MAX_FILE_BYTES),
  };
}

/**
 * Provides this node's join token and the seeds listed in it. The token file is read at startup and again whenever the
 * node searches for peers, so an operator can replace an expired token without a restart.
 */
export class JoinTokenSource extends RefreshedSeeds {
  readonly #log: Log;
  readonly #reloads: Reloads | undefined;
  readonly #place: TokenPlace;
  #holder: Holder | undefined;
  #seeds: readonly HostPort[] = [];
  #isOnlyWay = false;
  #poller: Ticker | undefined;
  /** The last problem that was logged although the node needs no token. */
  #ignored: string | undefined;

  /** A caller that never refreshes the token needs no `reloads`. */
  constructor({ log, reloads }: { readonly log: Log; readonly reloads?: Reloads }, place: TokenPlace) {
    super();
    this.#log = log;
    this.#reloads = reloads;
    this.#place = place;
  }

  /**
   * Applies the token that was read at startup.
   *
   * @param isOnlyWay true if the node has no other seeds
   * @throws RepramError `BAD_CONFIG` if the token is invalid and needed. The error never contains the token.
   */
  start(holder: Holder, first: FileRead, isOnlyWay: boolean): void {
    this.#holder = holder;
    this.#isOnlyWay = isOnlyWay;
    const problem = this.#take(holder, first);
    if (problem === undefined) return;
    if (!holder.hasJoined?.()) throw cannotStart(`${this.#place.name}: ${problem}`, isAwaited(first));
    this.#ignore(problem, first);
  }

  /** Keeps reading the token, so that `next` knows if a node that needs it at every start has lost it. */
  poll(clock: Clock): void {
    this.#poller = new Ticker(clock, POLL_MS, () => this.refreshNow());
    this.#poller.start();
  }

  override stop(): void {
    super.stop();
    this.#poller?.stop();
  }

  seeds(): readonly HostPort[] {
    return this.#seeds;
  }

  protected async look(): Promise<void> {
    const holder = this.#holder;
    const read = await this.#place.read();
    if (holder === undefined || this.isStopped) return;
    const before = holder.joiner.token;
    const problem = this.#take(holder, read);
    if (problem !== undefined && !holder.hasJoined?.()) return this.#reject(problem);
    this.#reloads?.succeeded('join_token');
    if (problem !== undefined) this.#ignore(problem, read);
    if (holder.joiner.token !== before) this.changed();
  }

  /** Applies the token if it is valid. Otherwise returns the problem and keeps the previous token. */
  #take({ tokens, joiner, hasJoined }: Holder, read: FileRead): string | undefined {
    if (read.kind === 'failed') return `cannot read the file: ${read.reason}`;
    const text = read.text.trim();
    const check = tokens.check(text);
    // The members decide whether the token has expired, because this machine's clock may be wrong.
    if (!check.ok && check.fault !== 'expired') return TOKEN_PROBLEMS[check.fault];
    if (!check.ok && joiner.token !== text && !hasJoined?.()) {
      this.#log.warn(`${this.#place.name}: the join token has expired by this machine's clock; trying it anyway`);
    }
    joiner.token = text;
    // The seeds in an old token may be out of date, so they are the last resort.
    if (check.ok || this.#isOnlyWay) this.#seeds = check.token.seeds;
    return undefined;
  }

  /** A deleted or emptied file is normal. Any other content may be a failed attempt to invite the node again. */
  #ignore(problem: string, read: FileRead): void {
    if (problem === this.#ignored) return;
    this.#ignored = problem;
    const text = `ignoring ${this.#place.name}, because this node has already joined: ${problem}`;
    this.#log[isAwaited(read) ? 'info' : 'warn'](text);
  }

  #reject(text: string): void {
    if (this.#reloads?.failed('join_token', text, () => this.refreshNow()))
      this.#log.warn(`ignoring ${this.#place.name}: ${text}`);
  }
}
