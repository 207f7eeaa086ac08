import type { RefreshedRoots } from '../api/client/answers.js';
import { listed, printable } from '../basics/text.js';
import { counted, unixTimeText } from '../runtime/text.js';
import type { ClientFlags } from './client-options.js';
import { operatorClients, tell, unlessRefused } from './cluster/operator-options.js';
import { fail } from './errors.js';
import type { CliIo } from './io.js';

const MAX_NAMED_ROOTS = 7;

/** `omega refresh`: makes a node fetch its root list now. */
export function runRefresh(io: CliIo, flags: ClientFlags): Promise<number> {
  return unlessRefused(async () => {
    const [client] = operatorClients(io, flags);
    const answer = await client.refreshRoots();
    if (answer === undefined)
      return fail(
        io,
        `${client.url} runs 0.10.0 or is an upstream node, and cannot refresh on request; ask another node`,
      );
    return tell(io, flags, answer, printable(textOf(client.url, answer)));
  });
}

function textOf(url: string, { status, expires_unix_seconds: expiresS, nodes, unreached }: RefreshedRoots): string {
  const roots = `${counted(nodes.length, 'root')} (${listed(nodes, MAX_NAMED_ROOTS)})`;
  const list = `${roots}, and expires at ${unixTimeText(expiresS)}`;
  const result =
    status === 'updated'
      ? `${url} has a new root list, and is passing it on. The list names ${list}`
      : `${url} found no newer root list. Its list names ${list}`;
  if (unreached.length === 0) return result;
  return `${result}. It is not passed on to ${listed(unreached)} (0.10.0 or upstream), or to nodes attached there`;
}
