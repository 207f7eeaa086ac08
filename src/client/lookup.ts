// Only for Node.js. The rest of the client gets this object as an argument, so that it stays portable.
// `node:dns` loads on first use, since most clients never need it.

import type { Dns } from './connection/direct-urls.js';
import { onAbort } from './time.js';

export const systemDns: Dns = {
  async lookUp(host) {
    const found = await process.getBuiltinModule('node:dns').promises.lookup(host, { all: true });
    return found.map(({ address }) => address);
  },

  async ping(host, signal) {
    const resolver = new (process.getBuiltinModule('node:dns').promises.Resolver)();
    const forget = onAbort(signal, () => resolver.cancel());
    // An unknown name is an answer too. The system may still find it in `/etc/hosts`.
    await resolver.resolve4(host).catch(() => undefined);
    forget();
    signal.throwIfAborted();
  },
};
