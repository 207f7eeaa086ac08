import type { ApiClient } from '../../api/client/api-client.js';
import { printable } from '../../basics/text.js';
import { OPTIONS } from '../../config/options.js';
import { resolveConfig } from '../../config/resolve.js';
import { variableOf } from '../../config/value-types.js';
import { readTextFile } from '../../runtime/text.js';
import { askInTurn, clientsOf, type NodeClients, reach } from '../api-clients.js';
import type { ClientFlags } from '../client-options.js';
import { AdminRefusal, EXIT, messageOf, notFound, statusOf, usageError, wantsToken } from '../errors.js';
import { type CliIo, say } from '../io.js';

const TOKEN_VARIABLES = [OPTIONS.adminToken, OPTIONS.adminTokenFile].map(variableOf);

/** Reads the admin token from the same environment variables as a node does. */
function adminTokenOf({ env }: CliIo): string | undefined {
  const given = Object.fromEntries(TOKEN_VARIABLES.map((name) => [name, env[name]]));
  // Unlike a node, a command opens nothing by ignoring an empty token.
  if (Object.values(given).every((text) => !text?.trim())) return undefined;
  const result = resolveConfig({ flags: {}, env: given, readFile: readTextFile });
  if (!result.ok) throw usageError(result.problems.join('; '));
  return result.config.adminToken;
}

/** Like `clientsOf`, but the clients send the admin token. */
export function operatorClients(io: CliIo, flags: ClientFlags): NodeClients {
  return clientsOf(io, flags, adminTokenOf(io));
}

/**
 * Like `operatorClients`, but starts with the first node that answers a read. For changes that any node can make. The
 * change itself must go to that node only, because a request without an answer may still have had its effect.
 */
export async function clientsForChange(io: CliIo, flags: ClientFlags): Promise<NodeClients> {
  const clients = operatorClients(io, flags);
  return clients.length === 1
    ? clients
    : (await reach(io, clients, (client) => client.operations(), askInTurn)).clients;
}

/** Prints the result of an operator command, as a message or as one line of JSON. */
export async function tell(io: CliIo, { json }: ClientFlags, answer: object, text: string): Promise<number> {
  if (json) await io.stdout.write(`${JSON.stringify(answer)}\n`);
  else await say(io, text);
  return EXIT.ok;
}

/**
 * Returns the result of a lookup.
 *
 * @throws RepramError `NOT_FOUND` if `known` is `undefined`
 */
export function found<T>({ url }: ApiClient, name: string, known: T | undefined): T {
  if (known !== undefined) return known;
  throw notFound(`${name} not found at ${url}`, 'not_found');
}

export const FORCE_HINT = ' (on the command line: --force)';

/** HTTP statuses that mean a request was rejected, and the hint to append for each. */
const REFUSALS: ReadonlyMap<number | undefined, string> = new Map([
  [400, ''],
  [401, ` (set the token in ${TOKEN_VARIABLES.join(' or ')}; if the node has none, run this command on its machine)`],
  [403, ` (set the token in ${TOKEN_VARIABLES.join(' or ')})`],
]);

/**
 * Runs a command. If the node rejects the request, throws an `AdminRefusal`.
 *
 * @param ifConflict a hint appended to the error if the node responds with 409
 */
export async function unlessRefused(command: () => Promise<number>, ifConflict = ''): Promise<number> {
  try {
    return await command();
  } catch (error) {
    const help = statusOf(error) === 409 ? ifConflict : REFUSALS.get(statusOf(error));
    if (help === undefined) throw error;
    const isAddressRefused = statusOf(error) === 403 && !wantsToken(error);
    throw new AdminRefusal(messageOf(error) + (isAddressRefused ? '' : help), { cause: error });
  }
}

/**
 * Asks the user for confirmation, unless `--yes` was passed. `question` is only called if the prompt is shown.
 *
 * @throws RepramError `BAD_USAGE` without `--yes` if there is no terminal
 */
export async function isConfirmed(
  io: CliIo,
  { yes }: { readonly yes?: true },
  question: () => Promise<string>,
): Promise<boolean> {
  if (yes) return true;
  if (!io.stdin.isTty || !io.stderr.isTty)
    throw usageError('cannot ask for confirmation without a terminal; use --yes');
  await io.stderr.write(`${printable(await question())} [y/N] `);
  if (/^y(es)?$/i.test(await firstLine(io.stdin))) return true;
  await say(io, 'nothing was changed');
  return false;
}

/** Terminal input is line-buffered, so the first chunk is the first line. */
async function firstLine(input: AsyncIterable<Uint8Array>): Promise<string> {
  for await (const chunk of input) return Buffer.from(chunk).toString().trim();
  return '';
}
