import { createReadStream } from 'node:fs';
import type { Next } from '../../api/client/answers.js';
import { MAX_TOKEN_TEXT_BYTES } from '../../basics/limits.js';
import { commandLine, urlHint } from '../../basics/notice.js';
import { printable } from '../../basics/text.js';
import { counted, quoted } from '../../runtime/text.js';
import { askInTurn, type NodeClients, reach } from '../api-clients.js';
import { type ClientFlags, printResult } from '../client-options.js';
import { EXIT, isTransient, messageOf } from '../errors.js';
import { type CliIo, readInput, say } from '../io.js';
import { colored } from '../terminal.js';
import type { ChangeFlags } from './following.js';
import { isConfirmed, operatorClients, tell } from './operator-options.js';
import { needsUrl } from './status.js';

export interface TokenFlags extends ClientFlags {
  readonly ttl?: string;
  readonly once?: true;
}

/** `join-token`: creates a join token and prints it. */
export async function runJoinToken(io: CliIo, flags: TokenFlags): Promise<number> {
  const options = { ttl: flags.ttl, once: flags.once };
  const { answer } = await reach(io, operatorClients(io, flags), (client) => client.joinToken(options), askInTurn);
  await io.stdout.write(flags.json ? `${JSON.stringify(answer, null, 2)}\n` : `${answer.token}\n`);
  return EXIT.ok;
}

/** `join`: sends a join token to a running node. */
export async function runJoin(io: CliIo, file: string | undefined, flags: ClientFlags): Promise<number> {
  const source = file === undefined || file === '-' ? io.stdin : createReadStream(file);
  const token = await readInput(
    source,
    MAX_TOKEN_TEXT_BYTES,
    `join token too long: the limit is ${MAX_TOKEN_TEXT_BYTES} bytes`,
  );
  const [client] = operatorClients(io, flags);
  const answer = await client.join(Buffer.from(token).toString().trim());
  const members = answer.members === undefined ? '' : `, with ${counted(answer.members, 'other node')}`;
  await io.stdout.write(flags.json ? `${JSON.stringify(answer, null, 2)}\n` : `${answer.status}${members}\n`);
  return EXIT.ok;
}

/** Polling interval for `next --wait`, in milliseconds. */
const AGAIN_MS = 500;

export interface NextFlags extends ClientFlags {
  /** In milliseconds. */
  readonly wait?: number;
}

/** `next`: reports whether it is safe to stop the next node. All nodes in `--url` must agree. */
export async function runNext(io: CliIo, flags: NextFlags): Promise<number> {
  const clients = operatorClients(io, flags);
  const isOver = AbortSignal.timeout(flags.wait ?? 0);
  let verdict = await ask(clients, flags);
  const told = new Set<string>();
  while (!verdict.ok && flags.wait && !isOver.aborted) {
    // Waiting may not help, so the operator gets each piece of advice at once.
    if (verdict.command !== undefined && !told.has(verdict.command)) {
      told.add(verdict.command);
      await say(io, `waiting: ${printable(verdict.detail)}`);
    }
    await io.pause(AGAIN_MS, isOver);
    verdict = await ask(clients, flags);
  }
  const line = `${colored(io.stdout, verdict.ok ? 'yes' : 'no')}: ${printable(verdict.detail)}`;
  await printResult(io, flags, verdict, `${line}\n`);
  return verdict.ok ? EXIT.ok : EXIT.failure;
}

/**
 * Combines the verdicts of all nodes. An unreachable node counts as "no", because it may still be restarting. A node's
 * own "no" comes first, because it says what to do.
 */
async function ask(clients: NodeClients, flags: ClientFlags): Promise<Next> {
  const answers = await Promise.all(
    clients.map(async (client): Promise<Next | string> => {
      try {
        const verdict = await client.next();
        if (!verdict.command || !needsUrl(clients, flags)) return verdict;
        return { ...verdict, detail: verdict.detail + urlHint(client.url) };
      } catch (error) {
        if (!isTransient(error)) throw error;
        return messageOf(error);
      }
    }),
  );
  const verdicts = answers.filter((answer) => typeof answer !== 'string');
  const clusters = new Set(verdicts.flatMap(({ cluster_id: id }) => id ?? []));
  if (clusters.size > 1)
    return { ok: false, detail: `the nodes are in different clusters: ${[...clusters].join(', ')}` };
  const refusal = verdicts.find(({ ok }) => !ok);
  if (refusal !== undefined) return refusal;
  const failure = answers.find((answer) => typeof answer === 'string');
  const advice = clients.length > 1 ? '; if that node is gone for good, leave it out of the URLs' : '';
  if (failure !== undefined) return { ok: false, detail: failure + advice };
  return verdicts[0] ?? { ok: false, detail: 'no nodes specified' };
}

/** `begin`: makes a waiting node start a new cluster, enclave or voter list. */
export async function runBegin(io: CliIo, flags: ClientFlags): Promise<number> {
  const [client] = operatorClients(io, flags);
  const { status } = await client.begin();
  const text =
    status === 'begun'
      ? `${client.url} no longer waits for missing nodes or old locks`
      : `${client.url} is already in a cluster, and waits for nothing`;
  return tell(io, flags, { status }, text);
}

/** `merge`: makes the cluster of a node join another cluster. */
export async function runMerge(io: CliIo, address: string, flags: ChangeFlags): Promise<number> {
  const [client] = operatorClients(io, flags);
  const question = async (): Promise<string> =>
    `Merge the cluster of ${client.url} into the cluster of ${quoted(address)}? This combines their data and cannot be undone.`;
  if (!(await isConfirmed(io, flags, question))) return EXIT.failure;
  const answer = await client.merge(address);
  const cluster = printable(answer.cluster_id);
  const text =
    answer.status === 'merged' ? `merged into cluster ${cluster}` : `both nodes are already in cluster ${cluster}`;
  if (answer.complete !== false) return tell(io, flags, answer, text);
  const status = commandLine('repram-node status', flags.url && client.url);
  const advice = `check "${status}" for missing nodes, then run the command again`;
  await tell(io, flags, answer, `${text}, but some nodes may still grant locks on their own; ${advice}`);
  return EXIT.failure;
}
