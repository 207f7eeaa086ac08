// Says which code may import which. `npm run lint` enforces this table, and docs/architecture.md explains it.

/**
 * @typedef {object} Layer
 * @property {readonly string[]} imports other folders and files that the layer may import
 * @property {readonly string[]} [types] folders from which it may import only types
 * @property {readonly string[]} [packages] the only packages and Node.js modules that it may import. Default: all
 * @property {boolean} [isCore] whether it must use ports for I/O, time and randomness
 */

/** @type {(...imports: string[]) => Layer} */
const core = (...imports) => ({ imports, packages: ['cbor-x/index-no-eval', 'sorted-btree', 'yallist'], isCore: true });

const CORE = {
  'src/gossip': core(),
  'src/tree': core('src/gossip'),
  'src/omega': core('src/gossip'),
  'src/jobs': core('src/gossip'),
  'src/operations': core('src/gossip', 'src/tree', 'src/omega'),
};

/** @type {Readonly<Record<string, Layer>>} */
export const LAYERS = {
  ...CORE,
  'src/client': { imports: ['src/gossip/basics', 'src/gossip/wire', 'src/gossip/ports'], packages: [] },
  'src/adapters': {
    imports: ['src/client/index.js', 'src/client/time.js', 'src/gossip/basics'],
    packages: ['express-session', 'node:crypto'],
  },
  'src/node': { imports: [...Object.keys(CORE), 'src/client'] },
  'src/cli': { imports: [...Object.keys(CORE), 'src/client', 'src/node'] },
  'src/page': {
    imports: ['src/client', 'src/node/events/node-event.js'],
    types: [...Object.keys(CORE), 'src/node'],
    packages: [],
  },
  scripts: { imports: ['src', 'dist', 'test/support'] },
  bench: { imports: ['src', 'scripts'] },
};

/** The folders of src/gossip, lowest first. Files directly in src/gossip are above them all. */
export const FLOORS = [
  'basics',
  'wire',
  'ports',
  'state',
  'peers',
  'membership',
  'formation',
  'replication',
  'voting',
  'calls',
  'topology',
];
