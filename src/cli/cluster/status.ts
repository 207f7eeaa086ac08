import type { NodeStatus, Topology, TopologyPeer } from '../../api/client/answers.js';
import type { EventMember } from '../../api/events/event-json.js';
import { stateNotice } from '../../api/status/notices.js';
import { formatHostPort, normaliseHost } from '../../basics/address.js';
import { durationText } from '../../basics/duration.js';
import { commandLine, type Notice } from '../../basics/notice.js';
import { reachText } from '../../basics/reach.js';
import { listed } from '../../basics/text.js';
import { callsText, VOTED_CALLS } from '../../operations/assessment.js';
import { sizeText } from '../../operations/migration/progress.js';
import { counted } from '../../runtime/text.js';
import { DEFAULT_ENCLAVE } from '../../wire/fields.js';
import { clientsOf, type NodeClients, reach } from '../api-clients.js';
import { type ClientFlags, print } from '../client-options.js';
import { EXIT } from '../errors.js';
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

/** Flattens a field to any depth, so that no row contains JSON. A list of plain values takes one row. */
export function flatRows(name: string, value: unknown): StatusRow[] {
  if (typeof value !== 'object' || value === null) return [[name, String(value)]];
  if (Array.isArray(value) && value.every((item) => typeof item !== 'object'))
    return [[name, value.join(', ') || 'none']];
  return Object.entries(value).flatMap(([key, part]) => flatRows(`${name}.${key}`, part));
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
  return `${live} of ${total} up, ${needed} needed; ${live < needed ? `${callsText(VOTED_CALLS)} fail` : margin}`;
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

/** Whether an advised command needs `--url` to reach the node that has answered. */
export function needsUrl(clients: NodeClients, flags: ClientFlags): boolean {
  return flags.url !== undefined || clients.length > 1;
}

/** A message already names its command, so the command gets a row only if it needs `--url`. */
function noticeRows({ code, level, message, command, url }: Notice): StatusRow[] {
  const row = [code === 'state' ? 'status' : level, message];
  return command && url ? [row, ['command', `"${commandLine(command, url)}"`]] : [row];
}

/** @param url the answering node, if commands need `--url` to reach it */
function noticesIn({ status, notices }: NodeStatus, url: string | undefined): readonly Notice[] {
  // Upstream nodes send no notices.
  if (notices === undefined) return [stateNotice(status, undefined)];
  return notices.map((notice) => (notice.command ? { ...notice, url: notice.url ?? url } : notice));
}

function storageText({ bytes, max_bytes: max }: NonNullable<NodeStatus['storage']>): string {
  return max === null ? sizeText(bytes) : `${sizeText(bytes)} of ${sizeText(max)}`;
}

function rootListText({ state, list, last_failure: failure, unreached }: NonNullable<NodeStatus['omega']>): string {
  const end = new Date((list?.expires_unix_seconds ?? Number.NaN) * 1000).toJSON()?.replace('.000', '');
  const validity = state === 'valid' ? `valid until ${end}` : `expired at ${end}`;
  return [
    end ? validity : state,
    ...(failure ? [`last failure: ${failure.code} from ${failure.source}`] : []),
    ...(unreached ? [`not passed on to ${listed(unreached)} (0.10.0 or upstream), or to nodes attached there`] : []),
  ].join('; ');
}

function nodeText({ node_id: id, enclave, zone, network, uptime }: NodeStatus): string {
  const [, seconds] = /^(\d+)s$/.exec(uptime ?? '') ?? [];
  const up = uptime && `up ${seconds ? durationText(1000 * Number(seconds)) : uptime}`;
  const place = [
    network && `${network} network`,
    enclave && enclave !== DEFAULT_ENCLAVE && `enclave ${enclave}`,
    zone && `zone ${zone}`,
  ];
  return [id, up, ...place].filter(Boolean).join(', ');
}

function parentText({ parent, parent_cut_off: isCutOff, attachment }: NodeStatus): string | undefined {
  if (!parent) return attachment && `none (${attachment})`;
  return `${parent.id} at ${addressOf(parent)}${isCutOff ? ', which cannot reach a majority' : ''}`;
}

/** Describes the node itself. Leaves out the rows that say nothing, and those that the assessment has said. */
function ownRows(status: NodeStatus): StatusRow[] {
  const { assessment, waiting, stalled, alone, omega, children, writes_waiting: writes } = status;
  const ifNew = (text = ''): string => (assessment?.detail.includes(text) ? '' : text);
  return Object.entries({
    waiting: ifNew(waiting),
    stalled: ifNew(stalled),
    alone: ifNew(alone?.detail),
    'root list': omega && rootListText(omega),
    parent: parentText(status),
    pending: writes && `${counted(writes, 'write')} waiting for a quorum`,
    attached: children && counted(children, 'node'),
    node: nodeText(status),
  }).flatMap(([name, text]) => (text ? [[name, text]] : []));
}

/** Summarizes the status for a terminal. */
function readableRows(status: NodeStatus): StatusRow[] {
  const { members, quorum, voters, roots, zones, reach: groups = [], storage, usage, memory } = status;
  const rows: StatusRow[] = [];
  if (members !== undefined) rows.push(['members', membersText(members)]);
  if (quorum !== undefined) rows.push(['quorum', quorumText(quorum, voters)]);
  if (voters !== undefined) rows.push(['voters', votersText(voters)]);
  if (roots !== undefined) rows.push(['roots', rootsText(roots)]);
  if (zones !== undefined) rows.push(...zoneRows(zones));
  rows.push(...groups.map((group) => ['reach', reachText(group)]));
  if (storage !== undefined) rows.push(['keys', `${storage.keys}, ${storageText(storage)}`]);
  if (usage !== undefined) rows.push(['storage', usage.detail]);
  const { rss } = memory ?? {};
  if (typeof rss === 'number') rows.push(['memory', sizeText(rss)]);
  return rows;
}

/** The rows that `--all` adds: every field, except for the states and sentences that the summary shows. */
function detailRows({ status: _, notices: _shown, ...fields }: NodeStatus, summary: readonly StatusRow[]): StatusRow[] {
  const isShown = ([name = '', text = '']: StatusRow): boolean =>
    /^assessment\.state$|\.(detail|advice)$/.test(name) && summary.some(([, value]) => value?.includes(text));
  const rows = Object.entries(fields).flatMap(([name, value]) => flatRows(name, value));
  return rows.filter((row) => !isShown(row)).map(readableField);
}

function readableField([name = '', value = '']: StatusRow): StatusRow {
  if (name === 'role' || name === 'belonging') return [name, roleText(value)];
  return [name, value === 'null' ? 'none' : value];
}

export interface StatusFlags extends ClientFlags {
  readonly all?: true;
  readonly header?: true;
}

/** `status`: prints the status of the node and its cluster. */
export async function runStatus(io: CliIo, flags: StatusFlags): Promise<number> {
  const { answer: status, clients } = await reach(io, clientsOf(io, flags), (node) => node.status({ verbose: true }));
  // A node's own `status` is `healthy` whenever it is serving, even if writes can't succeed.
  const judged = { ...status, status: status.assessment?.state ?? status.status };
  const notices = noticesIn(judged, needsUrl(clients, flags) ? clients[0].url : undefined);
  const rows = io.stdout.isTty
    ? [...notices.flatMap(noticeRows), ...readableRows(judged), ...ownRows(judged)]
    : fieldRows({ ...judged, ...(status.notices && { notices }) });
  await print(io, flags, status, undefined, flags.header ? [['FIELD', 'VALUE'], ...rows] : rows);
  // A separate table, because the long field names would squeeze the summary.
  if (flags.all && io.stdout.isTty && !flags.json)
    await print(io, flags, status, undefined, [[], ...detailRows(status, rows)]);
  return EXIT.ok;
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
  const header = ['ID', 'ADDRESS', { name: 'ENCLAVE', usual: [DEFAULT_ENCLAVE] }];
  return print(io, flags, topology, header, peerRows(topology), `${clients[0].url} has no peers`);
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
