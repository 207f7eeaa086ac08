import { randomBytes, timingSafeEqual } from 'node:crypto';
import type { NodeConfig } from '../../config/node-config.js';
import { OPTIONS } from '../../config/options.js';
import { Scope } from '../../config/scope.js';
import { type ClientToken, parseClientTokens } from '../../config/tokens.js';
import { flagOf } from '../../config/value-types.js';
import type { FileRead, Files } from '../../omega/ports.js';
import type { Ports } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import type { Reloads } from '../../runtime/reloads.js';
import { cannotStart, isAwaited } from '../../runtime/start-faults.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';
import { nodeTokensOf } from '../envelope/authentication.js';
import { digestOf } from './admin-access.js';

/** How often the token file is checked for changes, in milliseconds. */
export const LOOK_MS = 2000;

const MAX_FILE_BYTES = 256 * 1024;

/** What a call needs its token to allow. */
export type Permission = 'read' | 'write';

/**
 * The owner of a token and what it may do. `write` includes `read`. `ask` is for other nodes and only allows fetching
 * the topology.
 */
export interface TokenHolder {
  readonly name: string;
  readonly may: 'ask' | Permission;
  readonly scope: Scope;
}

interface TokenEntry extends TokenHolder {
  readonly digest: Buffer;
}

interface TokenPorts extends Pick<Ports, 'clock' | 'log'> {
  readonly reloads: Reloads;
}

type TokenConfig = Pick<NodeConfig, 'clientToken' | 'clientTokensFile' | 'clusterSecrets' | 'alsoAcceptUnsigned'>;

/**
 * The bearer tokens that the client API accepts: the configured ones, plus tokens for this process and for other nodes.
 *
 * The token file is polled, so a change is noticed whether the file was overwritten, renamed into place or swapped
 * behind a symlink. If the file becomes invalid, the previous tokens stay in use.
 */
export class ClientTokens {
  /** Whether clients must present a token. */
  readonly areNeeded: boolean;
  /** The token for this process's own client. It is never shared. */
  readonly own: string = randomBytes(32).toString('hex');
  /** Called when the set of valid tokens changes. */
  onChange: (() => void) | undefined;
  readonly #path: string | undefined;
  readonly #files: Pick<Files, 'read'>;
  /** The tokens of this process and of other nodes. They stay valid whatever the file contains. */
  readonly #lasting: readonly TokenEntry[];
  #entries: readonly TokenEntry[] = [];
  /** The file content that was last loaded. Starts as `undefined` so that an empty file is parsed and rejected too. */
  #text: string | undefined;
  #ticker: Ticker | undefined;
  #hash: string | undefined;

  /** @throws RepramError `BAD_CONFIG` if the file cannot be used */
  static async open(config: TokenConfig, files: Pick<Files, 'read'>): Promise<ClientTokens> {
    const tokens = new ClientTokens(config, files);
    if (config.clientTokensFile === undefined) return tokens;
    const file = await files.read(config.clientTokensFile, MAX_FILE_BYTES);
    const read = tokens.#load(file);
    if (read.ok) return tokens;
    throw cannotStart(
      `${flagOf(OPTIONS.clientTokensFile)} ${quoted(config.clientTokensFile, 400)}: ${read.detail}`,
      isAwaited(file),
    );
  }

  private constructor(config: TokenConfig, files: Pick<Files, 'read'>) {
    const { clientToken, clientTokensFile } = config;
    this.areNeeded = (clientToken ?? clientTokensFile) !== undefined;
    this.#path = clientTokensFile;
    this.#files = files;
    this.#lasting = [
      { name: 'this process', may: 'write', scope: Scope.ALL, digest: digestOf(this.own) },
      ...nodeTokensOf(config).map(
        (token) => ({ name: 'nodes', may: 'ask', scope: Scope.ALL, digest: digestOf(token) }) as const,
      ),
    ];
    const single = clientTokensFile === undefined && clientToken !== undefined;
    this.#take(single ? [{ name: 'client', token: clientToken, mayWrite: true }] : []);
  }

  /** Returns the owner of a token. Compares against every entry, so that timing reveals nothing about them. */
  holderOf(token: string): TokenHolder | undefined {
    const digest = digestOf(token);
    return this.#entries.filter((entry) => timingSafeEqual(entry.digest, digest))[0];
  }

  /** A hash of the configured tokens and their rights, without their names and order. No client may see it. */
  get hash(): string | undefined {
    return this.#hash;
  }

  isOwn(token: string): boolean {
    return timingSafeEqual(digestOf(token), digestOf(this.own));
  }

  /** Starts polling the token file. */
  start(ports: TokenPorts, everyMs: number = LOOK_MS): void {
    const path = this.#path;
    if (path === undefined) return;
    this.#ticker = new Ticker(ports.clock, everyMs, () => void this.#look(path, ports));
    this.#ticker.start();
  }

  stop(): void {
    this.#ticker?.stop();
  }

  async #look(path: string, { log, reloads }: TokenPorts): Promise<void> {
    const read = this.#load(await this.#files.read(path, MAX_FILE_BYTES));
    if (!read.ok) {
      const text = read.detail ?? '';
      if (reloads.failed('client_tokens', text))
        log.warn(`cannot reload client tokens from ${quoted(path, 400)}: ${text}; keeping the previous tokens`);
      return;
    }
    reloads.succeeded('client_tokens');
    if (read.value === 'new') log.info('reloaded client tokens', { clients: this.#names() });
  }

  /** Loads the file if it has changed. */
  #load(file: FileRead): Parsed<'new' | 'same'> {
    if (file.kind === 'failed') return refuse(`cannot read the file: ${file.reason}`);
    if (file.text === this.#text) return accept('same');
    const tokens = parseClientTokens(file.text);
    if (!tokens.ok) return tokens;
    this.#text = file.text;
    this.#take(tokens.value);
    return accept('new');
  }

  #take(tokens: readonly ClientToken[]): void {
    const entryOf = ({ name, token, mayWrite, scope = Scope.ALL }: ClientToken): TokenEntry => {
      return { name, may: mayWrite ? 'write' : 'read', scope, digest: digestOf(token) };
    };
    this.#entries = [...this.#lasting, ...tokens.map(entryOf)];
    const lines = tokens.map(({ token, mayWrite, scope }) => JSON.stringify([token, mayWrite, scope?.limits]));
    this.#hash = lines.length === 0 ? undefined : digestOf(lines.sort().join('\n')).toString('hex');
    this.onChange?.();
  }

  #names(): string {
    return this.#entries
      .slice(this.#lasting.length)
      .map(({ name }) => name)
      .join(', ');
  }
}
