// Says which code may import which. `npm run lint` enforces this table, and ARCHITECTURE.md explains it.

/**
 * @typedef {object} Layer
 * @property {readonly string[]} imports other folders and files that the layer may import
 * @property {readonly string[]} [types] folders from which it may import only types
 * @property {readonly string[]} [packages] the only packages and Node.js modules that it may import. Default: all
 * @property {boolean} [isCore] whether it must use ports for I/O, time and randomness
 */

/** @type {(...imports: string[]) => Layer} */
const core = (...imports) => ({ imports, packages: ['cbor-x/index-no-eval', 'sorted-btree', 'yallist'], isCore: true });

/** The layers of the cluster protocol, lowest first. Each may import those before it. */
export const PROTOCOL = ['basics', 'wire', 'ports', 'gossip', 'replication', 'consensus', 'cluster'].map(
  (folder) => `src/${folder}`,
);

/** What the client and the commands share with the nodes. */
const SHARED = ['src/basics', 'src/wire', 'src/ports', 'src/contract'];

const CORE = {
  ...Object.fromEntries(PROTOCOL.map((layer, at) => [layer, core(...PROTOCOL.slice(0, at))])),
  'src/tree': core(...PROTOCOL),
  'src/omega': core(...PROTOCOL),
  'src/jobs': core(...PROTOCOL),
  'src/operations': core(...PROTOCOL, 'src/tree', 'src/omega'),
};

/** The layers of the running node, which do its I/O, lowest first. Each may import the core and those before it. */
export const RUNNING = ['runtime', 'config', 'store', 'network', 'host', 'mcp', 'api', 'node'].map(
  (folder) => `src/${folder}`,
);

/** @type {Readonly<Record<string, Layer>>} */
export const LAYERS = {
  ...CORE,
  'src/contract': { imports: [], packages: [] },
  'src/client': { imports: SHARED, packages: [] },
  'src/adapters': {
    imports: ['src/client/index.js', 'src/client/time.js', 'src/basics'],
    packages: ['express-session', 'node:crypto'],
  },
  ...Object.fromEntries(
    RUNNING.map((layer, at) => [
      layer,
      { imports: [...Object.keys(CORE), 'src/contract', 'src/client', ...RUNNING.slice(0, at)] },
    ]),
  ),
  'src/cli': {
    imports: [...SHARED, 'src/consensus', 'src/omega', 'src/jobs', 'src/operations', 'src/client', ...RUNNING],
  },
  'src/page': {
    imports: ['src/basics', 'src/contract', 'src/client', 'src/api/events/node-event.js'],
    types: [...Object.keys(CORE), 'src/api'],
    packages: [],
  },
  scripts: { imports: ['src', 'dist'] },
  bench: { imports: ['src', 'scripts'] },
};

/**
 * The folders inside each layer, lowest first. Each may import only from those before it.
 *
 * @type {Readonly<Record<string, readonly string[]>>}
 */
export const FLOORS = {
  'src/gossip': ['state', 'peers', 'membership', 'formation', 'topology'],
  'src/replication': ['purge', 'receiving', 'repair', 'upstream', 'writes'],
  'src/consensus': ['memory', 'learning', 'deciding', 'list'],
  'src/cluster': ['calls'],
  'src/tree': ['messages', 'substrate', 'transient'],
  'src/jobs': ['counters', 'tasks', 'log', 'older', 'queues', 'forwarding', 'waiting'],
  'src/operations': ['healing', 'migration'],
  'src/client': ['connection', 'calls', 'jobs', 'mirror'],
  'src/network': ['envelope', 'tls', 'http', 'transport', 'requests'],
  'src/host': ['address', 'data-dir', 'omega-io', 'seeds', 'provisioner'],
  'src/api': [
    'parts',
    'calls',
    'events',
    'status',
    'data',
    'client',
    'peers',
    'session',
    'admin',
    'openapi',
    'monitoring',
    'routing',
  ],
  'src/cli': ['help', 'cluster', 'values', 'mcp', 'tls'],
};

/** In this layer, the files beside the floors are above them all. Elsewhere, the floors may share those files. */
export const STRICT_LAYER = 'src/gossip';
