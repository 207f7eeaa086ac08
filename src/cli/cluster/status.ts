import { formatHostPort, normaliseHost } from '../../gossip/basics/address.js';
import { listed } from '../../gossip/basics/text.js';
import { DEFAULT_ENCLAVE } from '../../gossip/wire/fields.js';
import type { NodeStatus, Topology, TopologyPeer } from '../../node/api-client/answers.js';
import type { EventMember } from '../../node/events/event-json.js';
import { counted } from '../../node/text.js';
import { sizeText } from '../../operations/migration/progress.js';
import { clientsOf, reach } from '../api-clients.js';
import { type ClientFlags, print } from '../client-options.js';
import type { CliIo } from '../io.js';

type StatusRow = readonly string[];

/** Flattens the status into one row per field, with dotted names, for scripts. */
function fieldRows(fields: Readonly<Record<string, unknown>>): StatusRow[] {
  return Object.entries(fields).flatMap(([name, value]) => {
    if (typeof value !== 'object' || value === null) return [[name, String(value)]];
    return Object.entries(value).map(([key, part]) => [
      `${name}.${key}`,
      typeof part === 'object' ? JSON.stringify(part) : String(part),
    ]);
  });
}

/** The display name of a node's `role`. JSON and piped output keep the raw value. */
export function roleText(role: string): string {
  if (role === 'substrate') return 'member';
  return role === 'transient' ? 'attached' : role;
}

function membersText({ up, down }: NonNullable<NodeStatus['members']>): string {
  return up + down === 0 ? 'only this node' : `${up + 1} up (including this node), ${down} down`;
}

function quorumText({ needed, live }: NonNullable<NodeStatus['quorum']>, voters: NodeStatus['voters']): string {
  const lacksVoters = live < needed && live === voters?.live;
  const nodes = `${counted(live, lacksVoters ? 'voter' : 'node')} alive, ${needed} needed per write`;
  return live >= needed ? `yes: ${nodes}` : `no: ${nodes}; writes return 202`;
}

function votersText({ total, live, needed, may_fail: mayFail }: NonNullable<NodeStatus['voters']>): string {
  const margin = mayFail === 0 ? 'none may fail' : `${mayFail}${live < total ? ' more' : ''} may fail`;
  return `${live} of ${total} up, ${needed} needed; ${live < needed ? 'locks fail' : margin}`;
}

function rootsText({ total, up, self }: NonNullable<NodeStatus['roots']>): string {
  const ids = up.length === 0 ? '' : ` (${listed(up)})`;
  return `${up.length} of ${total} up${ids}; this node is a ${self ? 'root' : 'volunteer'}`;
}

function zoneRows({ detail, advice, list }: NonNullable<NodeStatus['zones']>): StatusRow[] {
  const rows = list.map(({ name, voting, standby, down }) => {
    const groups = Object.entries({ voting, 'not voting': standby, down }).filter(([, ids]) => ids.length > 0);
    return [`  ${name ?? '(no zone)'}`, groups.map(([label, ids]) => `${label}: ${ids.join(', ')}`).join('; ')];
  });
  return [['zones', detail], ...rows, ...(advice === undefined ? [] : [['zone advice', advice]])];
}

/** Adds `--url` to the commands that a node advises. Without it, they would go to the default node. */
export function withUrl(text: string, url: string, flags: ClientFlags): string {
  if (flags.url === undefined) return text;
  const word = /^[\w.:/-]+$/.test(url) ? url : `'${url.replaceAll("'", '%27')}'`;
  return text.replace(/"(repram-node [^"]+)"/g, (_, command) => `"${command} --url ${word}"`);
}

function warningRows(...warnings: readonly ({ readonly detail: string } | undefined)[]): StatusRow[] {
  return warnings.filter((warning) => warning !== undefined).map(({ detail }) => ['warning', detail]);
}

function storageText({ bytes, max_bytes: max }: NonNullable<NodeStatus['storage']>): string {
  return max === null ? sizeText(bytes) : `${sizeText(bytes)} of ${sizeText(max)}`;
}

/** Formats the status for a terminal. Fields that only other implementations report come last, unformatted. */
function readableRows({
  status,
  assessment,
  loss,
  rejected,
  token_gaps: tokenGaps,
  attached_seeds: attachedSeeds,
  no_data_dir: noDataDir,
  members,
  quorum,
  voters,
  roots,
  zones,
  storage,
  usage,
  memory,
  ...others
}: NodeStatus): StatusRow[] {
  const rows: StatusRow[] = [['status', assessment === undefined ? status : `${status}: ${assessment.detail}`]];
  if (assessment?.advice !== undefined) rows.push(['advice', assessment.advice]);
  if (rejected !== undefined) rows.push(['rejected', rejected.detail], ['file advice', rejected.advice]);
  rows.push(...warningRows(tokenGaps, attachedSeeds, noDataDir));
  if (loss !== undefined) rows.push(['loss', loss.detail]);
  if (members !== undefined) rows.push(['members', membersText(members)]);
  if (quorum !== undefined) rows.push(['quorum', quorumText(quorum, voters)]);
  if (voters !== undefined) rows.push(['voters', votersText(voters)]);
  if (roots !== undefined) rows.push(['roots', rootsText(roots)]);
  if (zones !== undefined) rows.push(...zoneRows(zones));
  if (storage !== undefined) rows.push(['keys', `${storage.keys}, ${storageText(storage)}`]);
  if (usage !== undefined) rows.push(['storage', usage.detail]);
  const { rss, ...rest } = memory ?? {};
  if (typeof rss === 'number') rows.push(['memory', sizeText(rss)]);
  else rows.push(...fieldRows({ memory: rest }));
  return [...rows, ...fieldRows(others).map(readableField)];
}

function readableField([name = '', value = '']: StatusRow): StatusRow {
  if (name === 'role' || name === 'belonging') return [name, roleText(value)];
  return [name, value === 'null' ? 'none' : value];
}

/**
 * Returns the state to show. A node's own `status` is `healthy` whenever it is serving, even if writes can't succeed.
 * Earlier releases send no assessment, so their state is derived from the other fields.
 */
function stateOf({ status, assessment, stalled, waiting, quorum, members }: NodeStatus): string {
  if (assessment !== undefined) return assessment.state;
  if (status !== 'healthy') return status;
  if (stalled !== undefined) return 'stalled';
  if (waiting !== undefined) return 'not ready';
  if (quorum !== undefined && quorum.live < quorum.needed) return 'no quorum';
  return members?.down ? 'degraded' : status;
}

export interface StatusFlags extends ClientFlags {
  readonly header?: true;
}

/** `status`: prints the status of the node and its cluster. */
export async function runStatus(io: CliIo, flags: StatusFlags): Promise<number> {
  const { answer: status, clients } = await reach(io, clientsOf(io, flags), (node) => node.status({ verbose: true }));
  const rows = (io.stdout.isTty ? readableRows : fieldRows)({ ...status, status: stateOf(status) });
  const shown = rows.map((row) => row.map((cell) => withUrl(cell, clients[0].url, flags)));
  return print(io, flags, status, undefined, flags.header ? [['FIELD', 'VALUE'], ...shown] : shown);
}

/** Formats a node's address so that it can be passed to `--url`. */
export function addressOf({ address, http_port }: Pick<EventMember, 'address' | 'http_port'>): string {
  return formatHostPort({ host: normaliseHost(address) ?? address, port: http_port });
}

/** `peers`: prints the node's peers, and the nodes that are attached to them or to the node itself. */
export async function runPeers(io: CliIo, flags: ClientFlags): Promise<number> {
  const { answer: topology, clients } = await reach(io, clientsOf(io, flags), (node) =>
    node.topology({ children: true }),
  );
  return print(io, flags, topology, ['ID', 'ADDRESS', 'ENCLAVE'], peerRows(topology), `${clients[0].url} has no peers`);
}

/** One row per peer, each followed by its children. The node's own part of the tree comes last. */
function peerRows({ node_id: id, enclave, peers, parent, children = [] }: Topology): string[][] {
  const childrenOf = (peer: TopologyPeer | undefined) =>
    attachedRows(peer?.children?.filter((child) => child.id !== id) ?? []);
  // A transient also lists its parent as a peer.
  const rows = peers
    .filter((peer) => peer.id !== parent?.id)
    .flatMap((peer) => branch([peer.id, addressOf(peer), peer.enclave || DEFAULT_ENCLAVE], childrenOf(peer)));
  if (parent) {
    const siblings = childrenOf(peers.find((peer) => peer.id === parent.id));
    const own = [id, 'this node, attached', enclave];
    return [...rows, ...branch([parent.id, addressOf(parent), 'parent'], [...siblings, own])];
  }
  return children.length === 0 ? rows : [...rows, ...branch([id, 'this node', enclave], attachedRows(children))];
}

function attachedRows(children: NonNullable<Topology['children']>): string[][] {
  return children.map(({ id, enclave }) => [id, 'attached', enclave || DEFAULT_ENCLAVE]);
}

/** Draws the rows `below` as branches of the row `top`. */
function branch(top: string[], below: readonly string[][]): string[][] {
  return [top, ...below.map(([id, ...rest], at) => [`${at === below.length - 1 ? '└' : '├'} ${id}`, ...rest])];
}
