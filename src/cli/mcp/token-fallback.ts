import { listed } from '../../basics/text.js';
import type { Client } from '../../client/client.js';
import { ClientError, hasCode, isPassing, Refused, withCode } from '../../client/errors.js';
import { pause, unlessAborted } from '../../client/time.js';
import type { Entry } from '../../client/types.js';
import { runOnNode } from '../../mcp/node-runner.js';
import { withWarning } from '../../mcp/outages.js';
import type { ToolAnswer } from '../../mcp/tool.js';
import { isPlainStore, type Runner, type ToolCall, waitMsOf, withWaitUntil } from '../../mcp/tool-call.js';
import { counted, quoted, reasonOf } from '../../runtime/text.js';
import type { StoppableNode } from '../io.js';

const LOOK_MS = 50;
const RETRY_MS = 1000;
/** The first calls wait at most this long to see whether the node attaches, is refused or is offline. */
const START_MS = 5000;
/** Maximum number of lost keys that an agent is shown. */
const MAX_NAMED = 20;

interface Connection {
  /** It doesn't encrypt, because the node's notes are encrypted already. */
  readonly cluster: Client;
  readonly run: Runner;
}

interface FallbackParts {
  readonly node: StoppableNode;
  /** Creates the clients that use the token. */
  connect(): Promise<Connection>;
  say(line: string): void;
}

/**
 * Runs calls on the embedded node, until the cluster refuses that node before it has ever attached. It then delivers the
 * notes that were stored offline, stops the node, and runs all calls as a client.
 */
export class TokenFallback {
  readonly #parts: FallbackParts;
  readonly #switched = new AbortController();
  readonly #startMs = performance.now();
  /** Bounded by the transport's limit on running calls. */
  readonly #stores = new Set<Promise<unknown>>();
  /** The notes that are dealt with, by key, and why the cluster rejected them. Bounded by the node's outbox. */
  readonly #delivered = new Map<string, { readonly version: string; readonly refusal: string | undefined }>();
  /** New stores wait for this, so that no note stays behind. */
  #delivering: Promise<unknown> | undefined;
  #connection: Promise<Connection> | undefined;
  #lost: readonly string[] = [];
  /** Goes into the next result. */
  #lossWarning: string | undefined;

  constructor(parts: FallbackParts) {
    this.#parts = parts;
  }

  get isClient(): boolean {
    return this.#switched.signal.aborted;
  }

  get hasLostNotes(): boolean {
    return this.#lost.length > 0;
  }

  async run(call: ToolCall): Promise<ToolAnswer> {
    const { signal } = call.context;
    while (this.#isStarting || (this.#delivering && isPlainStore(call))) await pause(LOOK_MS, signal);
    if (this.isClient) return this.#runAsClient(call);
    const { contact } = this.#parts.node;
    if (contact.hasAttached) return runOnNode(contact, call, true);
    const endMs = performance.now() + waitMsOf(call);
    const ended = AbortSignal.any([signal, this.#switched.signal]);
    const running = runOnNode(contact, { ...call, context: { ...call.context, signal: ended } }, true);
    if (isPlainStore(call)) this.#stores.add(running);
    try {
      return await unlessAborted(running, ended);
    } catch (error) {
      if (!this.isClient) throw error;
      // The call has had no effect, because the node never had a parent.
      return await this.#runAsClient(withWaitUntil(call, endMs));
    } finally {
      this.#stores.delete(running);
    }
  }

  get #isStarting(): boolean {
    const { contact } = this.#parts.node;
    if (this.isClient || contact.hasAttached || performance.now() - this.#startMs > START_MS) return false;
    return contact.isRefused || contact.outage?.kind === 'searching';
  }

  #connect(): Promise<Connection> {
    this.#connection ??= this.#parts.connect();
    return this.#connection;
  }

  async #runAsClient(call: ToolCall): Promise<ToolAnswer> {
    const answer = await (await this.#connect()).run(call).catch((error: unknown) => {
      // With a revoked token, no call would ever have a result to carry the warning.
      if (this.#lossWarning === undefined || !(error instanceof ClientError)) throw error;
      throw withCode(new ClientError(`${error.message}. ${this.#lossWarning}`), error.code);
    });
    const warning = this.#lossWarning;
    this.#lossWarning = undefined;
    return warning === undefined
      ? answer
      : withWarning(answer, warning, { lost_notes: this.#lost.slice(0, MAX_NAMED) });
  }

  /** Resolves when the node has attached, this has become a client, or `signal` aborts. */
  async watch(signal: AbortSignal): Promise<void> {
    const { node, say } = this.#parts;
    let hasFailed = false;
    while (!node.contact.hasAttached && !this.isClient) {
      try {
        await pause(hasFailed ? RETRY_MS : LOOK_MS, signal);
        if (node.contact.isRefused) await this.#switch(signal);
      } catch (error) {
        if (signal.aborted) return;
        if (!hasFailed)
          say(
            `warning: the local node was refused, and mcp cannot work as a client yet, still trying: ${reasonOf(error)}`,
          );
        hasFailed = true;
      }
    }
  }

  async #switch(signal: AbortSignal): Promise<void> {
    const { node, say } = this.#parts;
    await checkIsNode((await this.#connect()).cluster, signal);
    // Stores don't wait for the first pass, because the network may be gone again.
    await this.#deliverAll(signal);
    try {
      this.#delivering = Promise.allSettled(this.#stores).then(() => this.#deliverAll(signal));
      await this.#delivering;
    } finally {
      this.#delivering = undefined;
    }
    if (node.contact.hasAttached) return;
    this.#switched.abort();
    node.contact.abandon();
    void node.stop();
    say('the cluster has refused the local node, so mcp works as a client with its token, and cannot store offline');
    this.#reportLosses();
  }

  #reportLosses(): void {
    const lost = [...this.#delivered].filter(([, { refusal }]) => refusal !== undefined);
    this.#delivered.clear();
    if (lost[0] === undefined) return;
    for (const [key, { refusal }] of lost) this.#parts.say(`lost the note ${quoted(key)}: ${refusal}`);
    this.#lost = lost.map(([key]) => key);
    const names = listed(this.#lost, MAX_NAMED);
    this.#lossWarning = `Lost ${counted(lost.length, 'note')} that you stored offline (${names}): ${lost[0][1].refusal}`;
  }

  /** Throws if it is worth trying again. */
  async #deliverAll(signal: AbortSignal): Promise<void> {
    const { node } = this.#parts;
    const { cluster } = await this.#connect();
    if (!node.contact.hasUnconfirmedWrites) return;
    for (const key of node.contact.storedKeys()) {
      const note = await node.client.getEntry(key, { quorum: false, signal });
      if (node.contact.hasAttached) return;
      if (note === undefined || this.#delivered.get(key)?.version === note.version) continue;
      // If we have sent this key before, the cluster's value may only look later because of that delivery.
      const refusal = await deliver(cluster, note, this.#delivered.has(key), signal);
      this.#delivered.set(key, { version: note.version, refusal });
    }
  }
}

/** Throws unless a node answers. The refusal may have come from a hotel's login page. */
async function checkIsNode(cluster: Client, signal: AbortSignal): Promise<void> {
  await unlessAborted(cluster.keyPage('', undefined, 1), signal).catch((error: unknown) => {
    if (!(error instanceof Refused && error.isFromNode)) throw error;
  });
}

/** Writes a note with its remaining TTL, unless the key has a later value. Returns the reason if it is rejected for good. */
async function deliver(
  cluster: Client,
  note: Entry,
  overwrites: boolean,
  signal: AbortSignal,
): Promise<string | undefined> {
  const put = (exactTtl: boolean) =>
    cluster.put(note.key, note.bytes(), { ttl: Math.max(1, note.expiresIn), exactTtl, signal });
  try {
    if (!overwrites && (await isReplaced(cluster, note, signal))) return undefined;
    // The TTL may be above the cluster's maximum, or the node may be an upstream node.
    await put(true).catch((error: unknown) =>
      hasCode(error, 'ttl_too_long', 'invalid_request', 'option_ignored') ? put(false) : Promise.reject(error),
    );
    return undefined;
  } catch (error) {
    // Waiting for room would keep the agent offline, where it can't delete anything.
    if (signal.aborted || (isPassing(error) && !hasCode(error, 'storage_full', 'unsendable_key'))) throw error;
    return reasonOf(error);
  }
}

async function isReplaced(cluster: Client, { key, createdAt }: Entry, signal: AbortSignal): Promise<boolean> {
  try {
    const current = await cluster.getEntry(key, { signal });
    return current !== undefined && current.createdAt > createdAt;
  } catch (error) {
    // The token may be allowed to write, but not to read.
    if (hasCode(error, 'forbidden')) return false;
    throw error;
  }
}
