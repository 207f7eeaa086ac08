import type { ClusterNode } from '../client/answers.js';
import { quoted } from '../text.js';
import { askAny, type ClientFlags, MAX_TIMEOUT_MS, print } from './client-options.js';
import { EXIT } from './errors.js';
import { type ChangeFlags, follow, followDrain, report } from './following.js';
import type { CliIo } from './io.js';
import { found, isConfirmed, operatorClients, tell } from './operator-options.js';
import { addressOf } from './status.js';

const UNITS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1000],
] as const;

/** Formats a duration in the largest unit that fits. Returns `undefined` below one second. */
export function amountOf(ms: number): string | undefined {
  const [unit, unitMs] = UNITS.find(([, size]) => ms >= size) ?? [];
  return unit === undefined ? undefined : `${Math.floor(ms / unitMs)} ${unit}`;
}

function heardText({ self, last_heard_ms: ms }: ClusterNode): string {
  if (self) return 'this node';
  if (ms === undefined) return 'never';
  const amount = amountOf(ms);
  return amount === undefined ? 'now' : `${amount} ago`;
}

/** Shows a live or suspect node as `silent` if it didn't respond to this query. Such a node has no `role`. */
function stateText({ self, state, role }: ClusterNode): string {
  const isSilent = !self && role === undefined && (state === 'alive' || state === 'suspect');
  return isSilent ? 'silent' : state;
}

/** Natural sort order: `n2` comes before `n10`. */
function inOrder(a: ClusterNode, b: ClusterNode): number {
  return a.id.localeCompare(b.id, 'en', { numeric: true });
}

/** `nodes ls`: prints all nodes in the cluster, starting with the queried node. */
export async function runNodesLs(io: CliIo, flags: ClientFlags): Promise<number> {
  const nodes = await askAny(operatorClients(io, flags), (client) => client.nodes());
  const rows = [...nodes.slice(0, 1), ...nodes.slice(1).sort(inOrder)].map((node) => [
    ...[node.id, addressOf(node), node.enclave, stateText(node), heardText(node)],
    ...[node.role ?? '-', String(node.children?.length ?? '-'), node.version ?? '-'],
  ]);
  const header = ['ID', 'ADDRESS', 'ENCLAVE', 'STATE', 'HEARD', 'ROLE', 'CHILDREN', 'VERSION'];
  return print(io, flags, { nodes }, header, rows);
}

/** `nodes show`: prints the details of one node. */
export async function runNodesShow(io: CliIo, id: string, flags: ClientFlags): Promise<number> {
  const node = await askAny(operatorClients(io, flags), async (client) =>
    found(client, `node ${quoted(id)}`, await client.node(id)),
  );
  const rows = Object.entries(node).map(([name, value]) => [
    name,
    Array.isArray(value) ? value.join(', ') || 'none' : String(value),
  ]);
  return print(io, flags, node, undefined, rows);
}

export interface RemoveFlags extends ChangeFlags {
  readonly force?: true;
}

/** `nodes rm`: removes a node from the cluster and waits for the task to finish. */
export async function runNodesRm(io: CliIo, id: string, flags: RemoveFlags): Promise<number> {
  const clients = operatorClients(io, flags);
  const [client] = clients;
  const question = async (): Promise<string> => {
    const node = await client.node(id);
    return `Remove ${quoted(id)}${node === undefined ? '' : ` (${addressOf(node)}, ${node.state})`} from the cluster?`;
  };
  if (!(await isConfirmed(io, flags, question))) return EXIT.failure;
  const task = await client.removeNode(id, { force: flags.force });
  if (task !== 'already-removed') return report(io, task, flags, (view) => follow(io, clients, task, view));
  return tell(io, flags, { status: 'already_removed' }, `${quoted(id)} was already removed`);
}

/** `drain`: stops a node gracefully and waits for the task to finish. */
export async function runDrain(io: CliIo, flags: ChangeFlags): Promise<number> {
  const clients = operatorClients(io, flags);
  const [client] = clients;
  const question = async (): Promise<string> => {
    const { node_id } = await client.status();
    return `Drain and stop ${quoted(node_id)} at ${client.url}?`;
  };
  if (!(await isConfirmed(io, flags, question))) return EXIT.failure;
  // Send two requests: one returns as soon as the drain starts, the other waits for the result. Asking for the result
  // later could fail, because the node may have closed its port by then.
  const [patient] = operatorClients(io, { ...flags, timeout: MAX_TIMEOUT_MS });
  const ended = patient.drain({ wait: true });
  ended.catch(() => undefined);
  const task = await client.drain().catch((error: unknown) => ended.catch(() => Promise.reject(error)));
  return report(io, task, flags, (view) => followDrain(io, clients, task, view, ended));
}
