import { ClientError, OutcomeUnknown, type Repram } from '../../../src/client/index.js';
import { clientOf } from '../jobs/clients.js';

export interface ClientCall {
  readonly verb: 'read' | 'put' | 'create' | 'replace' | 'delete';
  readonly key: string;
  readonly value?: string | undefined;
  readonly etag?: string | undefined;
  readonly ttl: number;
}

export interface ClientResult {
  /** A read of a missing key is `unmet`. Every error but `OutcomeUnknown` is `failed`. */
  readonly outcome: 'done' | 'unmet' | 'failed' | 'unknown';
  readonly value?: string;
  readonly version?: string;
  readonly fence?: number;
}

/** One of our clients, in any language. It knows the URLs of all nodes. */
export interface DrivenClient {
  call(call: ClientCall): Promise<ClientResult>;
  close(): Promise<unknown>;
}

export function javaScriptClient(urls: readonly string[], first: number): DrivenClient {
  const client = clientOf(urls, first);
  // The drill's calls are too rare to open a session, but a wait opens one.
  if (first % 2 === 0) client.wait('never written').catch(() => undefined);
  return { call: (call) => perform(client, call).catch(failureOf), close: () => client.close() };
}

async function perform(client: Repram, { verb, key, value, etag = '*', ttl }: ClientCall): Promise<ClientResult> {
  if (verb === 'read') {
    const entry = await client.getEntry(key, { quorum: true });
    return entry ? { outcome: 'done', value: entry.text(), version: entry.version } : { outcome: 'unmet' };
  }
  if (verb === 'delete') return { outcome: (await client.delete(key, { etag })) ? 'done' : 'unmet' };
  if (verb === 'put') return { outcome: (await client.put(key, value, { ttl })).quorum ? 'done' : 'unknown' };
  const decided = await (verb === 'create'
    ? client.create(key, value, { ttl, hold: true })
    : client.replace(key, value, { etag, ttl, hold: true }));
  return decided ? { outcome: 'done', fence: decided.fence } : { outcome: 'unmet' };
}

function failureOf(error: unknown): ClientResult {
  if (!(error instanceof ClientError)) throw error;
  return { outcome: error instanceof OutcomeUnknown ? 'unknown' : 'failed' };
}
