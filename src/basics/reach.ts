import { listed } from './text.js';

/**
 * Who gets through to a node. `data` and `peers` are each an `Audience`, or `loopback` if the node listens only there.
 * Later releases may add more.
 */
export interface Reach {
  readonly data: string;
  readonly peers: string;
  readonly allow_from?: readonly string[] | undefined;
}

interface ReachGroup extends Reach {
  readonly nodes: readonly string[];
}

const AUDIENCES: ReadonlyMap<string, string> = new Map([
  ['private', 'private addresses'],
  ['loopback', 'its own machine'],
  ['machine', 'its own machine'],
  ['process', 'its own process'],
]);

/** Groups the nodes by who can reach them. Leaves out the nodes that don't report it. */
export function reachGroups(
  nodes: readonly { readonly id: string; readonly answer?: { readonly reach?: Reach | undefined } | undefined }[],
): readonly ReachGroup[] {
  const groups = new Map<string, Reach & { readonly nodes: string[] }>();
  for (const { id, answer: { reach } = {} } of nodes) {
    if (reach === undefined) continue;
    const key = `${reach.data} ${reach.peers} ${reach.allow_from}`;
    const group = groups.get(key) ?? { nodes: [], ...reach };
    group.nodes.push(id);
    groups.set(key, group);
  }
  return [...groups.values()];
}

/** Says who can use the data, or who can join. */
export function audienceText(reach: Reach, route: 'data' | 'peers'): string {
  const { [route]: audience, allow_from: ranges = [] } = reach;
  if (audience === 'credentials') return route === 'data' ? 'clients with a token' : 'nodes with credentials';
  const name = AUDIENCES.get(audience) ?? audience;
  return audience === 'private' || audience === 'machine' ? listed([name, ...ranges]) : name;
}

export function reachText(group: ReachGroup): string {
  const data = audienceText(group, 'data');
  const peers = audienceText(group, 'peers');
  // Nobody joins through an attached node.
  const joining = group.data === 'machine' || group.data === 'process' ? '' : `; ${peers} can join`;
  const who = data === peers ? `${data} can read, write and join` : `${data} can read and write${joining}`;
  return `${listed(group.nodes)}: ${who}`;
}
