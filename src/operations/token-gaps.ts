import { listed } from '../gossip/basics/text.js';
import type { AskedTokens, NodeFacts } from './assessment.js';

/** The nodes that lack a token that others require. Not part of `Assessment`, because all calls still work. */
export interface TokenGaps {
  readonly detail: string;
  /** Ids of the nodes that ask for no client token, although others do. */
  readonly client: readonly string[];
  /** The same for the admin token. */
  readonly admin: readonly string[];
}

/** Finds the running nodes that don't ask for a token that others ask for. Earlier releases are left out. */
export function tokenGaps(nodes: readonly Pick<NodeFacts, 'id' | 'state' | 'answer'>[]): TokenGaps | undefined {
  const running = nodes.filter(({ state }) => state === 'alive' || state === 'suspect');
  const gapOf = (kind: keyof AskedTokens, risk: string) => {
    const idsWith = (asks: boolean) =>
      running.filter(({ answer }) => answer?.tokens?.[kind] === asks).map(({ id }) => id);
    const [guarded, open] = [idsWith(true), idsWith(false)];
    if (guarded.length === 0 || open.length === 0) return { ids: [], texts: [] };
    const ask = `${listed(guarded)} ${guarded.length === 1 ? 'asks' : 'ask'} for the ${kind} token`;
    const dont = `${listed(open)} ${open.length === 1 ? "doesn't" : "don't"}`;
    return { ids: open, texts: [`${ask}, but ${dont}, so ${risk}`] };
  };
  const client = gapOf('client', 'clients can read and write there without one');
  const admin = gapOf('admin', 'any local user can run admin commands there');
  const attached = [...new Set(running.flatMap(({ answer }) => answer?.unguarded ?? []))].filter(
    (id) => !client.ids.includes(id),
  );
  const detail = [...client.texts, ...attachedTexts(attached), ...admin.texts].join('; ');
  return detail === '' ? undefined : { detail, client: [...client.ids, ...attached], admin: admin.ids };
}

function attachedTexts(ids: readonly string[]): readonly string[] {
  if (ids.length === 0) return [];
  const subject = ids.length === 1 ? `node ${listed(ids)} asks` : `nodes ${listed(ids)} ask`;
  return [`the attached ${subject} for no client token, so programs can read and write everything there`];
}
