import { once } from 'node:events';
import { type ClientRequest, type IncomingMessage, request } from 'node:http';
import type { StreamEvent } from '../../../src/api/events/node-event.js';
import { dataIn, eventsIn } from '../../../src/contract/http-api.js';

/** Reads events one at a time from `GET /v1/events` or another event stream. */
export class EventReader {
  readonly answer: IncomingMessage;
  readonly #request: ClientRequest;
  readonly #events: AsyncGenerator<string, void>;

  private constructor(req: ClientRequest, answer: IncomingMessage) {
    this.#request = req;
    this.answer = answer;
    this.#events = eventsIn(answer);
  }

  static async open(
    port: number,
    query = '',
    headers: Readonly<Record<string, string>> = {},
    path = '/v1/events',
  ): Promise<EventReader> {
    const req = request({ host: '127.0.0.1', port, path: path + query, headers, agent: false });
    req.on('error', () => undefined);
    req.end();
    const [answer] = (await once(req, 'response')) as [IncomingMessage];
    return new EventReader(req, answer);
  }

  /** Returns the next event. Throws if the stream ends first. */
  async next(): Promise<StreamEvent> {
    for (;;) {
      const { done, value: text } = await this.#events.next();
      if (done) throw new Error('the stream has ended');
      const data = dataIn(text);
      if (data === undefined) continue;
      const event = JSON.parse(data) as StreamEvent;
      if (!text.includes(`event: ${event.kind}\n`)) throw new Error(`the event name does not match its kind: ${text}`);
      return event;
    }
  }

  async kinds(count: number): Promise<string[]> {
    const kinds: string[] = [];
    while (kinds.length < count) kinds.push((await this.next()).kind);
    return kinds;
  }

  /** Resolves when the node ends the stream cleanly, and rejects if the stream is cut off. */
  async ended(): Promise<void> {
    while (!(await this.#events.next()).done);
  }

  close(): void {
    this.#request.destroy();
  }
}
