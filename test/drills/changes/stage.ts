import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { CLI } from '../../../scripts/lib/node-process.js';
import { endpoints, loopbackPlaces, type NodeLocation } from '../nodes.js';

const HOST = '127.0.0.1';

/** The fixtures for a change: node addresses, spare ports, certificates and a root list. `close` cleans them up. */
export class ChangeFixtures {
  /** The nodes' addresses. */
  readonly places: readonly NodeLocation[];
  /** One unused address per node. */
  readonly vacant: readonly NodeLocation[];
  readonly #folder = mkdtempSync(join(tmpdir(), 'drill-changes-'));
  /** Also runs on exit, in case the drill is interrupted. */
  readonly #clear = (): void => rmSync(this.#folder, { recursive: true, force: true });
  readonly #mute: Server;
  #rootList: Promise<readonly string[]> | undefined;

  private constructor(places: readonly NodeLocation[], vacant: readonly NodeLocation[], mute: Server) {
    process.on('exit', this.#clear);
    this.places = places;
    this.vacant = vacant;
    this.#mute = mute;
  }

  /** @param places default: free ports of 127.0.0.1 */
  static async open(nodes: number, places?: readonly NodeLocation[]): Promise<ChangeFixtures> {
    const mute = createServer(() => undefined).listen(0, HOST);
    await once(mute, 'listening');
    const free = await loopbackPlaces(2 * nodes);
    return new ChangeFixtures(places ?? free.slice(0, nodes), free.slice(nodes), mute);
  }

  /** An address that accepts connections but never answers. */
  get silent(): string {
    const address = this.#mute.address();
    return `${HOST}:${typeof address === 'object' ? address?.port : ''}`;
  }

  /** Returns a temporary path for one node's file or directory. */
  path(name: string, number: number): string {
    return join(this.#folder, `${name}-${number}`);
  }

  /** Returns TLS variables with a certificate from the named CA, which is created on first use. */
  async tls(ca: string): Promise<Variables> {
    const folder = join(this.#folder, ca);
    // The command fails if the certificates already exist.
    await run('tls', 'init', '--nodes', HOST, '--out', folder).catch(() => undefined);
    return {
      REPRAM_TLS_CERT_FILE: join(folder, `${HOST}.crt`),
      REPRAM_TLS_KEY_FILE: join(folder, `${HOST}.key`),
      REPRAM_TLS_CA_FILE: join(folder, 'ca.crt'),
    };
  }

  /**
   * Returns variables for a node that finds the others through a root list. Unless `hasKey` is set, the node gets the
   * wrong public key.
   */
  async rootList(number: number, hasKey: boolean): Promise<Variables> {
    this.#rootList ??= this.#sign();
    const [file = '', key = '', otherKey = ''] = await this.#rootList;
    return {
      REPRAM_PEERS: '',
      REPRAM_OMEGA_FILE: file,
      REPRAM_OMEGA_PUBKEY: hasKey ? key : otherKey,
      REPRAM_CACHE_DIR: this.path('cache', number),
    };
  }

  close(): void {
    this.#mute.close();
    process.off('exit', this.#clear);
    this.#clear();
  }

  async #sign(): Promise<readonly string[]> {
    const secret = join(this.#folder, 'omega.key');
    const list = join(this.#folder, 'list');
    const key = await run('omega', 'keygen', '--out', secret);
    const otherKey = await run('omega', 'keygen', '--out', `${secret}.other`);
    const nodes = endpoints(this.places);
    await writeFile(list, await run('omega', 'sign', '--key-file', secret, '--nodes', nodes));
    return [list, key.trim(), otherKey.trim()];
  }
}

async function run(...args: readonly string[]): Promise<string> {
  return (await promisify(execFile)(process.execPath, [CLI, ...args])).stdout;
}

export type Variables = Readonly<Record<string, string>>;
