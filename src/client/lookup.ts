// Only for Node.js. The rest of the client gets this function as an argument, so that it stays portable.

/** Returns the IP addresses of a host. The module loads on first use, since most clients never need it. */
export async function lookUp(host: string): Promise<readonly string[]> {
  const found = await process.getBuiltinModule('node:dns').promises.lookup(host, { all: true });
  return found.map(({ address }) => address);
}
