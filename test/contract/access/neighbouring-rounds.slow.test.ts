import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { ApiClient } from '../../../src/api/client/api-client.js';
import type { NodeConfig } from '../../../src/config/node-config.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import type { RunningNode } from '../../../src/node/node.js';
import { Certificates, type TlsFiles } from '../../support/certificates.js';
import { TreeNodes } from '../support/tree-nodes.js';

const TOKEN = 'token-of-the-clients';

let certificates: Certificates;
let files: TlsFiles;
const nodes = new TreeNodes({ clientToken: TOKEN, profile: 'local' });

beforeAll(async () => {
  certificates = await Certificates.create('ca');
  files = await certificates.issue('ca', 'member');
});

afterAll(() => certificates.remove());

afterEach(() => nodes.stop());

type RoundConfig = () => Partial<NodeConfig>;

/** The rounds of each rolling configuration change, in order. */
const CHANGES: readonly (readonly (readonly [string, RoundConfig])[])[] = [
  [
    ['no secret', () => ({})],
    ['an optional secret', () => ({ clusterSecrets: ['secret'], alsoAcceptUnsigned: true })],
    ['a secret', () => ({ clusterSecrets: ['secret'] })],
  ],
  [
    ['no TLS', () => ({})],
    ['TLS allowed', () => ({ ...files, tlsMode: 'allow' })],
    ['TLS preferred', () => ({ ...files, tlsMode: 'prefer' })],
    ['TLS required', () => ({ ...files, tlsMode: 'require' })],
  ],
];

const NEIGHBOURS = CHANGES.flatMap((rounds) =>
  rounds.slice(1).flatMap(([name, round], i) => {
    const [formerName, former] = rounds[i] ?? [name, round];
    return [
      [formerName, name, former, round],
      [name, formerName, round, former],
    ] as const;
  }),
);

const request = createHttpRequest({ rejectUnauthorized: false });
const clientOf = ({ url }: RunningNode) => new ApiClient({ request }, { url, timeoutMs: 30_000, token: TOKEN });
const rolesSeenBy = async (node: RunningNode) => (await clientOf(node).nodes()).map(({ role }) => role);

test.each(NEIGHBOURS)(
  'nodes with %s admit nodes with %s, and the two can query each other',
  async (_ours, _theirs, ours, theirs) => {
    const first = await nodes.substrate('first', [], ours());
    const second = await nodes.substrate('second', [first], theirs());
    const child = await nodes.child('child', [first], theirs());
    expect(await clientOf(child).put('of-the-child', Buffer.from('x'))).toBe('stored');
    for (const node of [first, second]) {
      await expect.poll(async () => (await clientOf(node).get('of-the-child'))?.bytes.toString()).toBe('x');
      await expect.poll(() => rolesSeenBy(node)).toEqual(['substrate', 'substrate']);
    }
  },
);
