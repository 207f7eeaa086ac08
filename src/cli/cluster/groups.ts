import type { Command } from 'commander';
import type { ClusterGroup, PlannedStart } from '../../api/client/answers.js';
import type { ApiClient } from '../../api/client/api-client.js';
import { printable } from '../../basics/text.js';
import { quoted } from '../../runtime/text.js';
import { askAny, askInTurn, reach } from '../api-clients.js';
import { type ClientFlags, print } from '../client-options.js';
import { EXIT, notFound, usageError } from '../errors.js';
import { type CliIo, renderTable, say } from '../io.js';
import { amountOf } from './durations.js';
import { operatorClients } from './operator-options.js';

/** Returns the group called `name`, or the only group if no name is given. */
function chosenOf(client: ApiClient, groups: readonly ClusterGroup[], name: string | undefined): ClusterGroup {
  const known = groups.map((group) => quoted(group.name)).join(', ');
  const [first, second] = name === undefined ? groups : groups.filter((group) => group.name === name);
  if (second !== undefined) throw usageError(`there are several groups; specify one of ${known}`);
  if (first !== undefined) return first;
  const wanted = name === undefined ? 'manager group' : `group ${quoted(name)}`;
  throw notFound(`no ${wanted} found at ${client.url}${known === '' ? '' : `; known groups: ${known}`}`, 'not_found');
}

/** `group status`: prints one row per slot, for one group or all groups. */
export async function runGroupStatus(io: CliIo, name: string | undefined, flags: ClientFlags): Promise<number> {
  const groups = await askAny(operatorClients(io, flags), async (client) => {
    const all = await client.groups();
    return name === undefined ? all : [chosenOf(client, all, name)];
  });
  const header = [
    'GROUP',
    'ID',
    'NODE',
    'STATE',
    { name: 'LEADER', rank: 1 },
    { name: 'QUORUM', rank: 2 },
    { name: 'HEALING', usual: ['on'] },
  ];
  const none = groups.length === 0 ? 'no manager groups found' : undefined;
  const rows = groups.flatMap((group) => slotRows(io, group));
  return print(io, flags, groups, header, rows, none);
}

/** Repeats the group's own columns in every row, so that each row stands alone. */
function slotRows(io: CliIo, { name, size, quorum, leader, paused, waiting, members }: ClusterGroup): string[][] {
  const needed = io.stdout.isTty ? `${quorum} needed` : `${quorum} of ${size}`;
  const unlessPaused = waiting ? 'waiting' : 'on';
  const common = [leader ?? 'none', needed, paused ? 'paused' : unlessPaused];
  return members.map(({ logical_id, node_id, state }) => [name, logical_id, node_id ?? '-', state, ...common]);
}

/** `group plan`: prints which managers would be started, and by which manager. Changes nothing. */
export async function runGroupPlan(io: CliIo, name: string | undefined, flags: ClientFlags): Promise<number> {
  const plan = await askAny(operatorClients(io, flags), async (client) => {
    const group = chosenOf(client, await client.groups(), name);
    const known = await client.groupPlan(group.name);
    return known ?? { name: group.name, detail: 'the group has no managers left', starts: [] };
  });
  if (flags.json) await io.stdout.write(`${JSON.stringify(plan, null, 2)}\n`);
  else {
    await say(io, printable(`${plan.name}: ${plan.detail}`));
    const header = ['ID', 'STARTED BY', 'NODE', 'WHEN', { name: 'CONSENT', usual: ['not needed'] }];
    if (plan.starts.length > 0) await io.stdout.write(renderTable(io.stdout, header, plan.starts.map(startRow)));
  }
  return EXIT.ok;
}

function startRow({ logical_id, by, by_logical_id, needs_consent, in_ms }: PlannedStart): string[] {
  const when = in_ms === 0 ? 'now' : `in ${amountOf(in_ms)}`;
  return [logical_id, by_logical_id, by, when, needs_consent ? 'majority' : 'not needed'];
}

/** `group pause` and `group resume`: turn healing off or on. */
export async function runGroupOrder(
  io: CliIo,
  name: string | undefined,
  flags: ClientFlags,
  order: Command,
): Promise<number> {
  const { answer, clients } = await reach(io, operatorClients(io, flags), (node) => node.groups(), askInTurn);
  const [client] = clients;
  const { name: chosen } = chosenOf(client, answer, name);
  const group = order.name() === 'pause' ? await client.pauseGroup(chosen) : await client.resumeGroup(chosen);
  if (flags.json) await io.stdout.write(`${JSON.stringify(group, null, 2)}\n`);
  else await say(io, printable(`${group.name}: healing is ${group.paused ? 'paused for up to a day' : 'on'}`));
  return EXIT.ok;
}
