import { signBody } from '../../src/network/envelope/authentication.js';
import { MESSAGE_PATH, type UpstreamResponse } from '../sim/upstream/parts.js';
import type { UpstreamNode } from '../sim/upstream/upstream-node.js';
import type { Recording, RecordingFile } from './recordings.js';
import { UpstreamNetwork } from './upstream-network.js';

const HOST = '127.0.0.1';
const SEED_PORT = 8081;
const SIGNATURE = 'x-gossip-signature';
const RANDOM_ID = /[\da-f]{32}(?=")/;

/** One action of the recorder: the node's answer, and the requests that the node sent before the next action. */
export interface Step {
  readonly action: string;
  answer?: string;
  readonly sent: string[];
}

/** Masks the time and the random id. The rest is compared as text, so field order matters. */
function requestText(port: number | undefined, body: string, isSigned: boolean): string {
  const masked = body.replace(/"timestamp":\d+/, '"timestamp":T').replace(RANDOM_ID, 'ID');
  return `${port} ${isSigned ? 'signed' : 'unsigned'} ${masked}`;
}

function recordedRequest({ port, body = '', headers }: Recording): string {
  return requestText(port, body, headers?.[SIGNATURE] !== undefined);
}

/** Sorts a list of peers, because Sopholeth's order is random. */
function answerText(status: number | undefined, body = ''): string {
  const sort = (_: string, list: string): string => `[{${list.split('},{').sort().join('},{')}}]`;
  return `${status} ${body.replace(/\[\{(.*)\}\]/, sort)}`;
}

/** The model has no client API, so only the substance of those answers is compared. */
function recordedAnswer({ kind, status, body = '', response }: Recording): string | undefined {
  if (kind.startsWith('sent POST')) return answerText(status, response);
  if (kind.startsWith('PUT ') || status === 404) return `${status}`;
  if (kind.startsWith('GET /v1/data/')) return body;
  if (kind !== 'GET /v1/topology') return undefined;
  const { peers } = JSON.parse(body) as { peers: { id: string }[] };
  return String(peers.map(({ id }) => id).sort());
}

function stepOf({ kind, atMs }: Recording): Step {
  return { action: `${atMs} ${kind}`, sent: [] };
}

/** Plays the recorder's side of a recording against the model of Sopholeth, at the recorded times. */
export class SopholethReplay {
  readonly #file: RecordingFile;
  readonly #network = new UpstreamNetwork();
  readonly #node: UpstreamNode;
  readonly #isTransient: boolean;
  /** The real node's requests that the model hasn't sent yet. */
  readonly #unsent: Recording[];
  /** The model's id for each message id that the real node drew. */
  readonly #ids = new Map<string, string>();
  readonly #steps: Step[] = [{ action: 'start', sent: [] }];

  constructor(file: RecordingFile) {
    const { secret, records, settings = {} } = file;
    const httpOrigin = settings['NODE_HTTP_ORIGIN'];
    this.#file = file;
    this.#isTransient = settings['NODE_INBOUND'] !== 'true';
    this.#unsent = records.filter(({ kind }) => kind.startsWith('recv POST'));
    this.#node = this.#network.node({
      flavour: 'sopholeth',
      id: settings['NODE_ID'] ?? '',
      enclave: settings['NODE_ENCLAVE'] ?? '',
      address: { host: HOST, port: Number(settings['NODE_HTTP_PORT']) },
      seeds: [{ host: HOST, port: SEED_PORT }],
      replication: Number(settings['NODE_REPLICATION'] ?? 3),
      inbound: !this.#isTransient,
      secret,
      ...(httpOrigin !== undefined && { httpOrigin }),
    });
    this.#node.limitStorage(Number(settings['NODE_MAX_STORAGE_MB'] ?? Number.POSITIVE_INFINITY) * 2 ** 20);
    for (let port = SEED_PORT; port < SEED_PORT + 10; port++)
      this.#network.listen({ host: HOST, port }, (_path, headers, body) => this.#hear(port, headers, body));
  }

  /** Returns what the real node did. */
  recorded(): Step[] {
    const steps: Step[] = [{ action: 'start', sent: [] }];
    for (const record of this.#file.records) {
      const answer = recordedAnswer(record);
      if (record.atMs !== undefined) steps.push({ ...stepOf(record), ...(answer !== undefined && { answer }) });
      if (record.kind.startsWith('recv POST')) steps.at(-1)?.sent.push(recordedRequest(record));
    }
    return steps;
  }

  /** Returns what the model does. */
  async play(): Promise<Step[]> {
    const { clock } = this.#network;
    const startMs = clock.monotonicMs();
    this.#node.start();
    for (const record of this.#file.records) {
      if (record.atMs === undefined) continue;
      await clock.run(startMs + record.atMs - clock.monotonicMs());
      const step = stepOf(record);
      this.#steps.push(step);
      void this.#act(record).then((answer) => answer !== undefined && Object.assign(step, { answer }));
    }
    this.#node.stop();
    return this.#steps;
  }

  /** Answers a request of the model as the recorder answered the real node. */
  #hear(port: number, headers: Readonly<Record<string, string>>, body: Uint8Array): UpstreamResponse {
    const text = Buffer.from(body).toString();
    const request = requestText(port, text, headers[SIGNATURE] === signBody(this.#file.secret, body));
    this.#steps.at(-1)?.sent.push(request);
    const index = this.#unsent.findIndex((record) => recordedRequest(record) === request);
    const [record] = index < 0 ? [] : this.#unsent.splice(index, 1);
    const realId = RANDOM_ID.exec(record?.body ?? '')?.[0];
    if (realId !== undefined) this.#ids.set(realId, RANDOM_ID.exec(text)?.[0] ?? '');
    return { status: record?.status ?? 200, body: Buffer.from(record?.response ?? '') };
  }

  async #act({ kind, request = '', reqHeaders, reqBody = '', frame = '' }: Recording): Promise<string | undefined> {
    const url = new URL(kind.split(' ').at(-1) ?? '', 'http://node');
    const key = decodeURIComponent(url.pathname.slice('/v1/data/'.length));
    if (kind.startsWith('sent POST')) return this.#post(url.pathname, request, reqHeaders);
    if (kind.startsWith('GET /v1/data/')) return this.#read(key);
    if (kind === 'GET /v1/topology') return String(this.#node.peers.toSorted());
    if (kind.startsWith('PUT '))
      return String(await this.#node.put(key, Buffer.from(reqBody), Number(url.searchParams.get('ttl'))));
    // A transient treats its parent's writes like those that arrive over HTTP. A parent drops its children's writes.
    if (kind === 'ws sent put' && this.#isTransient) {
      const { payload, signature } = JSON.parse(frame);
      this.#post(MESSAGE_PATH, JSON.stringify(payload), { [SIGNATURE]: signature });
    }
    return undefined;
  }

  /** An ACK or a PONG names an id that the real node drew. It gets the model's id instead, and a new signature. */
  #post(path: string, request: string, headers: Readonly<Record<string, string>> = {}): string {
    const text = request.replace(RANDOM_ID, (id) => this.#ids.get(id) ?? id);
    const body = Buffer.from(text);
    const signed = text === request ? headers : { [SIGNATURE]: signBody(this.#file.secret, body) };
    const response = this.#node.answer(path, signed, body);
    return answerText(response.status, Buffer.from(response.body).toString());
  }

  #read(key: string): string {
    const value = this.#node.get(key);
    return value === undefined ? '404' : Buffer.from(value.bytes).toString();
  }
}
