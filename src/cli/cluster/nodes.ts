import type { ClusterNode } from '../../api/client/answers.js';
import { RepramError } from '../../basics/error.js';
import { printable } from '../../basics/text.js';
import { isMissing } from '../../operations/node-facts.js';
import { counted, quoted } from '../../runtime/text.js';
import { askAny, type NodeClients } from '../api-clients.js';
import { type ClientFlags, MAX_TIMEOUT_MS, print } from '../client-options.js';
import { AdminRefusal, EXIT, isTransient, reportError, statusOf, usageError } from '../errors.js';
import { type CliIo, endOnSignal, say } from '../io.js';
import { type ChangeFlags, type FollowOptions, follow, followDrain, hasExited, report } from './following.js';
import { attachedLines, nodeTable, stateText } from './node-table.js';
import {
  clientsForChange,
  FORCE_HINT,
  found,
  isConfirmed,
  operatorClients,
  tell,
  unlessRefused,
} from './operator-options.js';
import { addressOf, flatRows, roleText } from './status.js';

/** Natural sort order: `n2` comes before `n10`. */
function inOrder(a: ClusterNode, b: ClusterNode): number {
  return a.id.localeCompare(b.id, 'en', { numeric: true });
}

/** `nodes ls`: prints all nodes in the cluster, starting with the queried node. */
export async function runNodesLs(io: CliIo, flags: ClientFlags): Promise<number> {
  const nodes = await askAny(operatorClients(io, flags), (client) => client.nodes());
  const sorted = [...nodes.slice(0, 1), ...nodes.slice(1).sort(inOrder)];
  await print(io, flags, { nodes }, ...nodeTable(sorted, io.stdout.isTty));
  if (io.stdout.isTty && !flags.json) await io.stdout.write(attachedLines(io.stdout, sorted));
  return EXIT.ok;
}

/** `nodes show`: prints the details of one node. */
export async function runNodesShow(io: CliIo, id: string, flags: ClientFlags): Promise<number> {
  const node = await askAny(operatorClients(io, flags), async (client) =>
    found(client, `node ${quoted(id)}`, await client.node(id)),
  );
  const fields = { ...node, ...(io.stdout.isTty && node.role && { role: roleText(node.role) }) };
  const rows = Object.entries(fields).flatMap(([name, value]) => flatRows(name, value));
  return print(io, flags, node, undefined, rows);
}

export interface RemoveFlags extends ChangeFlags {
  readonly force?: true;
  readonly dead?: true;
}

/** `nodes rm`: removes a node, or all dead nodes, from the cluster and waits for the operations to finish. */
export async function runNodesRm(io: CliIo, id: string | undefined, flags: RemoveFlags): Promise<number> {
  if ((id === undefined) === (flags.dead === undefined)) throw usageError('specify either a node ID or --dead');
  // Another node may be on the other side of a partition, and `--force` skips the checks that would notice.
  const clients = flags.force ? operatorClients(io, flags) : await clientsForChange(io, flags);
  if (id === undefined) return removeDead(io, clients, flags);
  const [client] = clients;
  const question = async (): Promise<string> => {
    const node = await client.node(id);
    return `Remove ${quoted(id)}${node === undefined ? '' : ` (${addressOf(node)}, ${node.state})`} from the cluster?`;
  };
  if (!(await isConfirmed(io, flags, question))) return EXIT.failure;
  return remove(io, clients, id, flags);
}

async function remove(
  io: CliIo,
  clients: NodeClients,
  id: string,
  flags: RemoveFlags,
  options?: FollowOptions,
): Promise<number> {
  const operation = await clients[0].removeNode(id, { force: flags.force });
  if (operation !== 'already-removed')
    return report(io, operation, flags, (view) => follow(io, clients, operation, view, options));
  return tell(io, flags, { status: 'already_removed' }, `${quoted(id)} was already removed`);
}

/**
 * Removes the dead nodes one by one, so that each removal passes the same checks as `nodes rm ID`. A rejection doesn't
 * stop the others, which may be in another enclave. Returns the highest exit code.
 */
async function removeDead(io: CliIo, clients: NodeClients, flags: RemoveFlags): Promise<number> {
  const [client] = clients;
  const nodes = await client.nodes();
  if (nodes.some(({ self, role }) => self && role === 'transient')) {
    throw new RepramError(
      'REQUEST_FAILED',
      `${client.url} is an attached node and knows only itself; ask another node`,
      { meta: { code: 'conflict' } },
    );
  }
  const dead = nodes.filter(isDead).sort(inOrder);
  const silent = nodes.filter((node) => stateText(node) === 'silent');
  for (const { id } of silent)
    await say(io, `${quoted(id)} is silent but not dead yet, so it stays; try again shortly`);
  let code: number = silent.length === 0 ? EXIT.ok : EXIT.failure;
  if (dead.length === 0) {
    await tell(io, flags, { status: 'none_dead' }, 'no node is dead');
    return code;
  }
  const names = dead.map((node) => `${quoted(node.id)} (${addressOf(node)})`).join(', ');
  const question = async (): Promise<string> =>
    `Remove ${counted(dead.length, 'dead node')} from the cluster: ${names}?`;
  if (!(await isConfirmed(io, flags, question))) return EXIT.failure;
  const { signal } = endOnSignal(io);
  for (const { id } of dead) {
    if (signal.aborted) return Number(signal.reason);
    const exitCode = await unlessRefused(() => removeIfDead(io, clients, id, flags, signal), FORCE_HINT).catch(
      (error: unknown) => {
        if (!(error instanceof AdminRefusal)) throw error;
        return reportError(io, error, flags.json);
      },
    );
    code = Math.max(code, exitCode);
  }
  return code;
}

function isDead({ state, voter }: ClusterNode): boolean {
  return isMissing({ state, isVoter: voter });
}

/** Checks again, because the node may have returned since it was listed, and `--force` would remove it anyway. */
async function removeIfDead(
  io: CliIo,
  clients: NodeClients,
  id: string,
  flags: RemoveFlags,
  signal: AbortSignal,
): Promise<number> {
  const node = await clients[0].node(id);
  if (node !== undefined && isDead(node)) return remove(io, clients, id, flags, { signal });
  await say(io, `skipped ${quoted(id)}, which is ${node === undefined ? 'no longer known' : `now ${node.state}`}`);
  return EXIT.ok;
}

/** `drain`: stops a node gracefully and waits for the operation to finish. */
export async function runDrain(io: CliIo, flags: ChangeFlags): Promise<number> {
  const clients = operatorClients(io, flags);
  const [client] = clients;
  // The warning is only advice, so failing to get it must not prevent the drain.
  const askWarning = async () => (await client.next().catch(() => undefined))?.stop_warning;
  const question = async (): Promise<string> => {
    // Use only admin routes, because the operator may have no client token.
    const [[own], warning] = await Promise.all([client.nodes(), askWarning()]);
    const name = `${own === undefined ? 'the node' : quoted(own.id)} at ${client.url}`;
    return warning === undefined ? `Drain and stop ${name}?` : `Warning: ${warning}. Drain and stop ${name} anyway?`;
  };
  if (!(await isConfirmed(io, flags, question))) return EXIT.failure;
  const unseen = flags.yes && (await askWarning());
  if (unseen) await say(io, printable(`warning: ${unseen}`));
  // Send two requests: one returns as soon as the drain starts, the other waits for the result. Asking for the result
  // later could fail, because the node may have closed its port by then.
  const [patient] = operatorClients(io, { ...flags, timeout: MAX_TIMEOUT_MS });
  const ended = patient.drain({ wait: true });
  ended.catch(() => undefined);
  const operation = await client.drain().catch(async (error: unknown) => {
    // A frozen node won't answer the other request either.
    const isSilent = isTransient(error) && statusOf(error) === undefined && !hasExited(error);
    if (!isSilent) return ended.catch(() => Promise.reject(error));
    await say(io, `if ${client.url} received the request, it may still drain`);
    throw error;
  });
  return report(io, operation, flags, (view) => followDrain(io, clients, operation, view, ended));
}
