import type { Repram } from '../client/index.js';

/** The clients that a node has given to its program. They know no other node, so they close when the node stops. */
export class OwnClients {
  /** `node.client`, `node.plainClient`, and one entry for each call of `encryptedClient`. */
  readonly #clients: Repram[] = [];
  #isClosed = false;

  add(client: Repram): Repram {
    if (this.#isClosed) void client.close();
    else this.#clients.push(client);
    return client;
  }

  /** Ends the clients' work and releases their claims. Returns `undefined` if there is nothing to wait for. */
  close(): Promise<unknown> | undefined {
    this.#isClosed = true;
    const closing = this.#clients.splice(0).map((client) => client.close());
    return closing.length === 0 ? undefined : Promise.allSettled(closing);
  }
}
