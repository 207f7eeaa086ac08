import { randomBytes } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { errorText } from '../../../src/basics/error.js';
import { readUpdate } from '../../../src/wire/update-codec.js';
import { eventually, freePorts, NodeProcess } from '../../lib/node-process.js';
import { expect, expectEqual, quiet, show } from '../check.js';
import { Recorder } from '../recorders/recorder.js';
import { type JsonObject, nowSeconds } from '../wire/message.js';
import { decodeReplica, type WireVersion } from '../wire/replica.js';
import { ListKey } from '../wire/root-list.js';
import {
  type Described,
  ENCLAVE,
  gossip,
  HOST,
  joinRequest,
  MuxSocket,
  overHttp,
  PASS_HEADER,
  type PeerAnswer,
  type PeerRequest,
  replica,
  Volunteer,
} from './volunteer.js';

export const DAY_S = 86_400;
const ROOTS = 3;
const SETTLE_MS = 30_000;
/** Time for a root to act on a message and to tell the other roots. */
const EFFECT_MS = 150;
/** Far below the day by which forged times are ahead. */
const TIME_TOLERANCE_MS = 5000;
const LOCK_TTL_S = 60;
const SHOWN_FAULTS = 3;
/** The second text comes with 503, if the receiver couldn't ask the root about the pass. */
const NOT_THAT_ROOT = /^(403 Not that node|503 The member with this id or address has not confirmed)/;

type VoterRow = readonly [id: string, instance: string, incarnation: number, address: string, ...rest: unknown[]];
export type ListRow = readonly [
  era: readonly [losses: number, sinceMs: number, by: string],
  number: number,
  voters: readonly VoterRow[],
  former: readonly VoterRow[],
  ttlLimit: number,
];

export interface Root {
  readonly node: NodeProcess;
  readonly url: URL;
  readonly info: Described;
}

/** What a volunteer knows when a check starts. */
export interface Scene {
  readonly roots: readonly Root[];
  readonly list: ListRow;
  /** Another client's value, with a TTL of a day. */
  readonly value: { readonly key: string; readonly text: string; readonly version: WireVersion };
  /** Another client's lock. */
  readonly heldKey: string;
  /** Keys that a client writes and locks after the check. Forged versions try to pin them. */
  readonly writeKey: string;
  readonly lockKey: string;
}

export interface Cast extends Scene {
  /** The sender that the request names: the volunteer or a root. */
  readonly sender: Described;
  readonly volunteer: Described;
  readonly receiver: Described;
  /** A root other than the receiver. */
  readonly victim: Described;
}

export type Forge = (cast: Cast) => readonly PeerRequest[];

/** Three real roots and a fake volunteer, which all checks of the open network share. */
export class OpenNetwork {
  readonly nodes: readonly NodeProcess[];
  readonly volunteer: Volunteer;
  /** A plain wire v1 node. It joins in its own check, and then stays. */
  readonly recorder: Recorder;
  readonly #folder: string;
  #clusterId = '';
  #scenes = 0;
  /** The wrong answers in the current check. */
  #faults: string[] = [];
  #sent = 0;

  private constructor(nodes: readonly NodeProcess[], volunteer: Volunteer, recorder: Recorder, folder: string) {
    this.nodes = nodes;
    this.volunteer = volunteer;
    this.recorder = recorder;
    this.#folder = folder;
  }

  /** Starts no root yet. */
  static async open(): Promise<OpenNetwork> {
    const folder = await mkdtemp(join(tmpdir(), 'wire-compat-open-'));
    const volunteer = await Volunteer.open('volunteer');
    const recorder = await Recorder.open({ id: 'plain-volunteer', enclave: ENCLAVE, address: HOST });
    const ports = await freePorts(ROOTS);
    const key = ListKey.fresh();
    const listed = ports.map((port) => `${HOST}:${port}`);
    const list = key.line({ version: 'omega-v1', expires: nowSeconds() + DAY_S, nodes: listed });
    const nodes = ports.map(
      (port, index) =>
        new NodeProcess(`root-${index + 1}`, port, {
          REPRAM_NETWORK: 'public',
          REPRAM_OMEGA_LIST: list,
          REPRAM_OMEGA_PUBKEY: key.publicKey,
          REPRAM_CACHE_DIR: join(folder, `cache-${index}`),
          // Only a node with a data directory takes part in a migration.
          REPRAM_DATA_DIR: join(folder, `data-${index}`),
        }),
    );
    return new OpenNetwork(nodes, volunteer, recorder, folder);
  }

  async start(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.start()));
    await this.untilSettled();
    this.#clusterId = (await statusOf(this.nodes[0] as NodeProcess)).cluster_id;
  }

  /** Waits until every root is ready and a voter. */
  async untilSettled(): Promise<void> {
    const isSettled = async (node: NodeProcess): Promise<boolean> =>
      (await node.isReady()) && (await statusOf(node)).voters?.live === ROOTS;
    for (const node of this.nodes) await eventually(() => isSettled(node), `${node.id} to vote`, SETTLE_MS);
  }

  async close(): Promise<void> {
    await Promise.all([...this.nodes.map((node) => node.kill()), this.volunteer.close(), this.recorder.close()]);
    await rm(this.#folder, { recursive: true, force: true });
  }

  /** Joins every running root as a new process, which announces the fields in `x`. */
  async join(x: JsonObject = {}): Promise<readonly Root[]> {
    const { volunteer } = this;
    volunteer.restart({ cluster_id: this.#clusterId, ...x });
    const joinOne = async (node: NodeProcess): Promise<Root> => {
      const url = new URL(node.url);
      const joiner = { ...volunteer.info, x: { ...volunteer.info.x, reach: true } };
      const { status, text } = await overHttp(url, joinRequest(joiner));
      expectEqual(status, 200, `joining ${node.id} (${text})`);
      const info = (JSON.parse(text) as { peers: readonly Described[] }).peers.find(({ id }) => id === node.id);
      expect(info !== undefined, `${node.id} did not describe itself: ${show(text)}`);
      await overHttp(url, gossip('PING', volunteer.info, { node_info: volunteer.info, x: { reply: true } }));
      return { node, url, info };
    };
    return Promise.all(this.#running.map(joinOne));
  }

  /** Starts a check: joins, and stores another client's value and lock. */
  async prepare(): Promise<Scene> {
    this.#faults = [];
    this.#sent = 0;
    const roots = await this.join();
    const { node } = roots[0] as Root;
    const keyOf = (name: string): string => `${name}-${this.#scenes}`;
    this.#scenes++;
    const key = keyOf('value');
    const text = 'of another client';
    const heldKey = keyOf('held');
    expectEqual(await node.put(key, text, DAY_S), 201, 'a write before the check');
    expectEqual(await lock(node, heldKey), 201, 'a lock before the check');
    for (const other of this.nodes) await eventually(() => other.get(key), `${key} on ${other.id}`, SETTLE_MS);
    const [{ version }] = (await this.#ask(node, 'read', { key }))['entries'] as [{ version: WireVersion }];
    const list = (await this.#ask(node, 'voters'))['list'] as ListRow;
    return { roots, list, value: { key, text, version }, heldKey, writeKey: keyOf('write'), lockKey: keyOf('lock') };
  }

  /** Sends the requests in order to every running root, under the volunteer's own name. */
  async sendAsVolunteer(scene: Scene, forge: Forge, allowed: readonly number[] = [200]): Promise<void> {
    await this.#withEach(scene.roots, scene, async (cast, routes) => {
      for (const [route, send] of routes) {
        for (const request of forge(cast).filter(fits(route))) {
          const answer = await send(request, {});
          if (!allowed.includes(answer.status)) this.#fault(`${request.what} over ${route}`, answer);
        }
      }
    });
  }

  /**
   * Sends the requests to the first root under the victim's name and under the receiver's own name. Each goes without
   * a pass, with an invented pass, and with the pass that the named root sends to the volunteer.
   */
  async sendAsRoots(scene: Scene, forge: Forge): Promise<void> {
    await this.#withEach(scene.roots.slice(0, 1), scene, async (cast, routes) => {
      const attempts = [cast.victim, cast.receiver].flatMap((sender) =>
        this.#passesFor(sender).flatMap(([pass, headers]) =>
          routes.flatMap(([route, send]) =>
            forge({ ...cast, sender })
              .filter(fits(route))
              .map(async (request) => {
                const answer = await send(request, headers);
                if (NOT_THAT_ROOT.test(`${answer.status} ${answer.body}`)) return;
                this.#fault(`${request.what} as ${sender.id} over ${route} with ${pass}`, answer);
              }),
          ),
        ),
      );
      await Promise.all(attempts);
    });
  }

  /**
   * Ends a check. Fails if a root was harmed, or has given a wrong answer to a request.
   *
   * @param mayRenewList whether the check has given the roots a reason to elect a list with the same nodes
   * @returns the number of requests that the check has sent
   */
  async expectUnharmed(scene: Scene, mayRenewList = false): Promise<number> {
    await quiet(EFFECT_MS);
    const harm: string[] = [];
    const note = (node: NodeProcess, look: Promise<void>): Promise<unknown> =>
      look.catch((error: unknown) => harm.push(`${node.id}: ${errorText(error)}`));
    await Promise.all(this.#running.map((node) => note(node, this.#expectSameCluster(node, scene, mayRenewList))));
    // The roots take turns, because they write the same keys.
    for (const node of this.#running) await note(node, expectServes(node, scene));
    const faults = this.#faults;
    const wrong = faults.length > 0 ? [`${faults.length} wrong answers`, ...faults.slice(0, SHOWN_FAULTS)] : [];
    expect(harm.length + faults.length === 0, [...harm, ...wrong].join('; '));
    return this.#sent;
  }

  get #running(): readonly NodeProcess[] {
    return this.nodes.filter((node) => !node.hasExited);
  }

  #passesFor({ id }: Described): readonly (readonly [name: string, headers: Readonly<Record<string, string>>])[] {
    const seen = this.volunteer.passes.get(id);
    return [
      ['no pass', {}],
      ['an invented pass', { [PASS_HEADER]: randomBytes(16).toString('base64url') }],
      ...(seen === undefined ? [] : [["the volunteer's pass", { [PASS_HEADER]: seen }] as const]),
    ];
  }

  /** A root that is down is every receiver's victim. Otherwise the next root is. */
  async #withEach(
    receivers: readonly Root[],
    scene: Scene,
    use: (cast: Cast, routes: readonly Route[]) => Promise<void>,
  ): Promise<void> {
    const { roots } = scene;
    const down = roots.find(({ node }) => node.hasExited);
    const visit = async ({ node, url, info }: Root, index: number): Promise<void> => {
      if (node.hasExited) return;
      const victim = (down ?? (roots[(index + 1) % roots.length] as Root)).info;
      const volunteer = this.volunteer.info;
      const mux = await MuxSocket.open(url);
      const routes: readonly Route[] = [
        ['HTTP', (request, headers) => overHttp(url, this.#counted(request), headers)],
        ['the WebSocket', (request, headers) => mux.send(this.#counted(request), headers)],
      ];
      await use({ ...scene, sender: volunteer, volunteer, receiver: info, victim }, routes).finally(() => mux.close());
    };
    await Promise.all(receivers.map(visit));
  }

  /** A node answers a malformed request with 400, but skips a malformed update, which would make a check pointless. */
  #counted(request: PeerRequest): PeerRequest {
    const { news = [] } = (request.fields['x'] ?? {}) as { readonly news?: readonly unknown[] };
    for (const update of news) expect(readUpdate(update) !== undefined, `malformed update: ${show(update)}`);
    this.#sent++;
    return request;
  }

  #fault(what: string, { status, body }: PeerAnswer): void {
    this.#faults.push(`${what}: ${status}${status === 200 ? '' : ` ${show(body.toString())}`}`);
  }

  async #ask(node: NodeProcess, op: string, fields: JsonObject = {}): Promise<JsonObject> {
    const { status, body, text } = await overHttp(new URL(node.url), replica(op, this.volunteer.info, fields));
    expect(status === 200, `an honest ${op} request got ${status} ${show(text)}`);
    return decodeReplica(body);
  }

  async #expectSameCluster(node: NodeProcess, { list }: Scene, mayRenewList: boolean): Promise<void> {
    const { status, text } = await node.request('/readyz?verbose');
    expect(status === 200, `not ready: ${show(text.match(/^\[-\].*/gm))}`);
    expectEqual((await statusOf(node)).cluster_id, this.#clusterId, 'cluster id');
    const peers = await node.peers();
    for (const other of this.#running.filter((each) => each !== node)) {
      const listed = peers.filter(({ id, http_port }) => id === other.id || http_port === other.port);
      expectEqual(listed.map(({ id, http_port }) => `${id}:${http_port}`).join(), `${other.id}:${other.port}`, 'peer');
    }
    expectEqual(show((await node.json<{ tasks: unknown }>('/v1/cluster/tasks')).tasks), '[]', 'operations');
    const answer = await this.#ask(node, 'voters');
    const aheadMs = Number(answer['time']) - Date.now();
    expect(Math.abs(aheadMs) < TIME_TOLERANCE_MS, `the cluster time is ${aheadMs} ms ahead`);
    const [era, number, voters] = answer['list'] as ListRow;
    const seats = voters.map(([id, , , address]) => `${id}@${address}`).sort();
    expectEqual(seats.join(), this.nodes.map(({ id, endpoint }) => `${id}@${endpoint}`).join(), 'voters');
    expectEqual(era.join(), list[0].join(), 'era');
    if (mayRenewList) return;
    expectEqual(number, list[1], "the voter list's number");
    for (const field of ['wait', 'merging']) expectEqual(answer[field], undefined, `"${field}" in its voters answer`);
  }
}

type Route = readonly [
  name: 'HTTP' | 'the WebSocket',
  send: (request: PeerRequest, headers: Readonly<Record<string, string>>) => Promise<PeerAnswer>,
];

/** The WebSocket carries no join requests. */
function fits(route: Route[0]): (request: PeerRequest) => boolean {
  return ({ path }) => route === 'HTTP' || path !== '/v1/bootstrap';
}

interface RootStatus {
  readonly cluster_id: string;
  readonly voters?: { readonly live: number };
}

function statusOf(node: NodeProcess): Promise<RootStatus> {
  return node.json('/v1/status');
}

async function lock(node: NodeProcess, key: string): Promise<number> {
  const request = { method: 'PUT', headers: { 'If-None-Match': '*' }, body: 'holder' };
  return (await node.request(`/v1/data/${key}?ttl=${LOCK_TTL_S}&hold=true`, request)).status;
}

async function expectServes(node: NodeProcess, { value, heldKey, writeKey, lockKey }: Scene): Promise<void> {
  const { text, headers } = await node.read(value.key);
  expectEqual(text, value.text, "another client's value");
  const leftS = Number(headers.get('X-Remaining-TTL'));
  expect(leftS > DAY_S - 120, `another client's value has ${leftS} s left of a day`);
  expectEqual(await lock(node, heldKey), 412, "taking another client's lock");
  expectEqual(await node.put(writeKey, node.id), 201, 'a write');
  expectEqual((await node.read(writeKey)).text, node.id, 'the value after a write');
  expectEqual(await lock(node, lockKey), 201, 'a lock');
  const release = await node.request(`/v1/data/${lockKey}`, { method: 'DELETE' });
  expectEqual(release.status, 200, 'releasing the lock');
}
