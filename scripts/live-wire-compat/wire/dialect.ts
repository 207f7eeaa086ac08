import { randomBytes } from 'node:crypto';

/** What differs between REPRAM 2.x and its successor. */
export interface Dialect {
  readonly name: string;
  readonly signatureHeader: string;
  /** The type of message that asks for a node's members. */
  readonly syncRequest: string;
  /** Set if message ids have a fixed format. */
  readonly newId?: () => string;
  readonly defaultTtlSeconds: number;
  /** The start of the names of the metrics about peers. */
  readonly metricPrefix: string;
  /** The headers by which a node's responses differ from those of the other dialect. */
  readonly responseHeaders: Readonly<Record<string, string>>;
}

export const REPRAM: Dialect = {
  name: 'repram',
  signatureHeader: 'x-repram-signature',
  syncRequest: 'SYNC',
  defaultTtlSeconds: 3600,
  metricPrefix: 'repram',
  responseHeaders: { 'X-REPRAM-Node': '1.0.0' },
};

export const SOPHOLETH: Dialect = {
  name: 'sopholeth',
  signatureHeader: 'x-gossip-signature',
  syncRequest: 'SYNC_REQUEST',
  newId: () => randomBytes(16).toString('hex'),
  defaultTtlSeconds: 1800,
  metricPrefix: 'gossip',
  responseHeaders: {},
};

export const DIALECTS: readonly Dialect[] = [REPRAM, SOPHOLETH];

/** Sopholeth doesn't start with a higher limit, because such a value wouldn't fit into its frames of 10 MiB. */
export const SOPHOLETH_MAX_VALUE_BYTES = 7_848_480;

/** Sopholeth dropped X-REPRAM-Node when it renamed the signature header. */
export function dialectOfHeader(nodeHeader: string | null): Dialect {
  return nodeHeader ? REPRAM : SOPHOLETH;
}

/** Returns the same settings under Sopholeth's names. By default, it accepts no children and no large values. */
export function sopholethVariables(variables: Readonly<NodeJS.ProcessEnv>): Record<string, string> {
  const renamed = Object.entries(variables)
    .filter(([name]) => name.startsWith('REPRAM_'))
    .map(([name, value]) => [name.replace(/^REPRAM_(NODE_)?/, 'NODE_'), value]);
  return {
    NODE_CLUSTER_SECRET: '',
    NODE_INBOUND: 'true',
    NODE_MAX_VALUE_BYTES: String(SOPHOLETH_MAX_VALUE_BYTES),
    ...Object.fromEntries(renamed),
  };
}
