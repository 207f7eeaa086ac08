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
}

export const REPRAM: Dialect = {
  name: 'repram',
  signatureHeader: 'x-repram-signature',
  syncRequest: 'SYNC',
  defaultTtlSeconds: 3600,
};

export const SOPHOLETH: Dialect = {
  name: 'sopholeth',
  signatureHeader: 'x-gossip-signature',
  syncRequest: 'SYNC_REQUEST',
  newId: () => randomBytes(16).toString('hex'),
  defaultTtlSeconds: 1800,
};

export const DIALECTS: readonly Dialect[] = [REPRAM, SOPHOLETH];

/** Returns the same settings under Sopholeth's names. It accepts no children, and no large values, unless it is told to. */
export function sopholethVariables(variables: Readonly<NodeJS.ProcessEnv>): Record<string, string> {
  const renamed = Object.entries(variables)
    .filter(([name]) => name.startsWith('REPRAM_'))
    .map(([name, value]) => [name.replace(/^REPRAM_(NODE_)?/, 'NODE_'), value]);
  return {
    NODE_CLUSTER_SECRET: '',
    NODE_INBOUND: 'true',
    NODE_MAX_VALUE_BYTES: String(7_848_480),
    ...Object.fromEntries(renamed),
  };
}
