import { listed } from '../../basics/text.js';
import type { ReportingNode } from './own-report.js';

/** The nodes whose tokens differ from the others'. Not part of `Assessment`, because all calls still work. */
export interface TokenGaps {
  readonly detail: string;
  /** Ids of the nodes that ask for no client token, although others do. */
  readonly client: readonly string[];
  /** The same for the admin token. */
  readonly admin: readonly string[];
  /** Ids of the members whose client tokens differ from this node's. */
  readonly different?: readonly string[];
}

type TokenFacts = Pick<ReportingNode, 'id' | 'isSelf' | 'state' | 'answer'>;

/** Finds the running nodes that lack a token, or have different ones. Upstream nodes are left out. */
export function tokenGaps(nodes: readonly TokenFacts[]): TokenGaps | undefined {
  const running = nodes.filter(({ state }) => state === 'alive' || state === 'suspect');
  const gapOf = (kind: 'client' | 'admin', risk: string) => {
    const compared = kind === 'client' ? running.filter(servesOtherMachines) : running;
    const idsWith = (asks: boolean) =>
      compared.filter(({ answer }) => answer?.tokens?.[kind] === asks).map(({ id }) => id);
    const guarded = idsWith(true);
    const open = idsWith(false);
    if (guarded.length === 0 || open.length === 0) return { ids: [], texts: [] };
    const ask = `${listed(guarded)} ${guarded.length === 1 ? 'asks' : 'ask'} for the ${kind} token`;
    const dont = `${listed(open)} ${open.length === 1 ? "doesn't" : "don't"}`;
    return { ids: open, texts: [`${ask}, but ${dont}, so ${risk}`] };
  };
  const client = gapOf('client', 'clients can read and write there without one');
  const admin = gapOf('admin', 'any local user can run admin commands there');
  const named = new Set(client.ids);
  const attached = [...new Set(running.flatMap(({ answer }) => answer?.unguarded ?? []))].filter(
    (id) => !named.has(id),
  );
  const different = running.filter(({ answer }) => answer?.tokens?.same === false).map(({ id }) => id);
  const detail = [
    ...client.texts,
    ...differenceTexts(different, running),
    ...attachedTexts(attached),
    ...admin.texts,
  ].join('; ');
  if (detail === '') return undefined;
  return { detail, client: [...client.ids, ...attached], admin: admin.ids, ...(different.length > 0 && { different }) };
}

function servesOtherMachines({ answer }: TokenFacts): boolean {
  const { data, allow_from: ranges } = answer?.reach ?? {};
  return data !== 'process' && (data !== 'machine' || ranges !== undefined);
}

function differenceTexts(ids: readonly string[], nodes: readonly TokenFacts[]): readonly string[] {
  if (ids.length === 0) return [];
  const same = nodes.filter(({ isSelf, answer }) => isSelf || answer?.tokens?.same).map(({ id }) => id);
  return [
    `${listed(ids)} ${ids.length === 1 ? 'has' : 'have'} different client tokens or permissions than ${listed(same)}, ` +
      'so a token may work on only some nodes. Give them all the same tokens',
  ];
}

function attachedTexts(ids: readonly string[]): readonly string[] {
  if (ids.length === 0) return [];
  const subject = ids.length === 1 ? `node ${listed(ids)} asks` : `nodes ${listed(ids)} ask`;
  return [`the attached ${subject} for no client token, so programs can read and write everything there`];
}
