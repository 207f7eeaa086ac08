import { EventEmitter, once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { listening } from './listening.js';

interface RegisterValue {
  readonly tag: string;
  readonly bytes: Buffer;
  readonly ttl: number;
  readonly endMs: number;
}

/**
 * Injects a failure into a call. Return `lost` to apply the call but drop the answer, or a number to answer with that
 * status instead.
 */
type Mishap = (call: {
  readonly method: string;
  readonly key: string;
  readonly isWait: boolean;
}) => 'lost' | number | undefined;

/** A fake node that implements the HTTP API for conditional writes and can lose answers. */
export class RegisterNode {
  url = '';
  mishap: Mishap = () => undefined;
  /** In seconds. */
  maxTtl: number = 86_400;
  /** Every data request so far, formatted as `PUT key`. */
  readonly calls: string[] = [];
  readonly #values = new Map<string, RegisterValue>();
  readonly #changes = new EventEmitter().setMaxListeners(0);
  readonly #server: Server = createServer((req, res) => void this.#answer(req, res));
  #fence = 1000;

  async start(): Promise<this> {
    this.url = `http://127.0.0.1:${await listening(this.#server)}`;
    return this;
  }

  stop(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }

  get(key: string): RegisterValue | undefined {
    const held = this.#values.get(key);
    if (held === undefined || performance.now() < held.endMs) return held;
    this.#values.delete(key);
    return undefined;
  }

  set(key: string, bytes: Buffer | string, ttl: number): RegisterValue {
    const tag = `"${++this.#fence}"`;
    const held = { tag, bytes: Buffer.from(bytes), ttl, endMs: performance.now() + ttl * 1000 };
    this.#values.set(key, held);
    this.#changes.emit(key);
    return held;
  }

  delete(key: string): void {
    this.#values.delete(key);
    this.#changes.emit(key);
  }

  /** Resolves when the key's entity tag differs from `known`, including after a deletion. */
  async #news(key: string, known: string | undefined): Promise<void> {
    while (this.get(key)?.tag === known) await once(this.#changes, key);
  }

  async #answer(req: IncomingMessage, res: ServerResponse): Promise<void> {
    res.setHeader('x-repram-node', '1.0.0');
    const { pathname, searchParams } = new URL(req.url ?? '', 'http://node');
    const chunks: Buffer[] = [];
    for await (const chunk of req) chunks.push(chunk as Buffer);
    if (!pathname.startsWith('/v1/data/')) return void res.end('ok');
    const { method = '' } = req;
    const key = decodeURIComponent(pathname.slice('/v1/data/'.length));
    this.calls.push(`${method} ${key}`);
    const mishap = this.mishap({ method, key, isWait: searchParams.has('wait') });
    if (typeof mishap === 'number') return void res.writeHead(mishap, { 'retry-after': '1' }).end('no');
    if (searchParams.has('wait')) await this.#news(key, req.headers['if-none-match']);
    const held = this.get(key);
    const status = this.#work(
      req,
      key,
      held,
      Buffer.concat(chunks),
      Math.min(this.maxTtl, Number(searchParams.get('ttl')?.replace('exact:', '') ?? 3600)),
    );
    if (mishap === 'lost') return void req.socket.destroy();
    const there = this.get(key);
    if (there !== undefined) {
      const left = Math.ceil((there.endMs - performance.now()) / 1000);
      res.setHeaders(new Headers({ etag: there.tag, 'x-original-ttl': `${there.ttl}`, 'x-remaining-ttl': `${left}` }));
      if (method === 'PUT' && status < 400) res.setHeader('x-fencing-number', there.tag.slice(1, -1));
    }
    res.writeHead(status).end(method === 'GET' ? there?.bytes : undefined);
  }

  /** Applies the request and returns the response status. */
  #work(
    { method, headers }: IncomingMessage,
    key: string,
    held: RegisterValue | undefined,
    bytes: Buffer,
    ttl: number,
  ): number {
    if (method === 'GET' || method === 'HEAD') return held === undefined ? 404 : 200;
    const { 'if-match': match, 'if-none-match': none } = headers;
    if (method === 'DELETE' && match === undefined && held === undefined) return 404;
    if (!isMet(match, held) || (none === '*' && held !== undefined)) return 412;
    if (method === 'DELETE') this.delete(key);
    else this.set(key, bytes, ttl);
    return method === 'DELETE' || held !== undefined ? 200 : 201;
  }
}

function isMet(match: string | undefined, held: RegisterValue | undefined): boolean {
  return match === undefined || (held !== undefined && (match === '*' || match.split(', ').includes(held.tag)));
}
