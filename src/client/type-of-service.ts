import { orElse } from '../basics/error.js';

// The `fetch` of Node.js 24.16 sets the type of service on each new socket. If macOS refuses, the error is thrown outside
// any promise and ends the program. The bug is in undici 7.23.0 to 7.30.0 and 8.7.0, and gone in 7.30.5 and 8.8.0.

interface Socket {
  setTypeOfService?(value: number): unknown;
}

interface Runtime {
  readonly versions?: { readonly undici?: string };
  getBuiltinModule?(name: 'node:diagnostics_channel'): {
    subscribe(name: string, listener: (message: { readonly socket?: Socket }) => void): void;
  };
}

let isSubscribed = false;

/**
 * Makes `fetch` ignore that error, as later versions do. Undici announces each socket before it uses it. We can't
 * single out our own sockets, because the whole program shares them.
 */
export function tolerateRefusedTypeOfService(): void {
  const runtime = (globalThis as { process?: Runtime }).process;
  if (isSubscribed || !runtime?.versions?.undici) return;
  isSubscribed = true;
  runtime.getBuiltinModule?.('node:diagnostics_channel').subscribe('undici:client:connected', ({ socket }) => {
    const set = socket?.setTypeOfService;
    if (socket === undefined || set === undefined) return;
    socket.setTypeOfService = (value) => orElse(() => set.call(socket, value), socket);
  });
}
