import type { ClusterNode } from '../../api/client/answers.js';
import { listed } from '../../basics/text.js';
import { sizeText } from '../../operations/migration/progress.js';
import { DEFAULT_ENCLAVE } from '../../wire/fields.js';
import { type CliOutput, renderTable } from '../io.js';
import type { TableColumn, TableRows } from '../table.js';
import { agoText } from './durations.js';
import { addressOf, roleText } from './status.js';

function heardText({ self, last_heard_ms: ms }: ClusterNode): string {
  if (self) return 'this node';
  return ms === undefined ? 'never' : agoText(ms);
}

/** Shows a live or suspect node as `silent` if it didn't respond to this query. Such a node has no `role`. */
export function stateText({ self, state, role }: ClusterNode): string {
  const isSilent = !self && role === undefined && (state === 'alive' || state === 'suspect');
  return isSilent ? 'silent' : state;
}

/** Returns `-` if the queried node doesn't know the voters of the node's enclave. */
function voterText({ voter, enclave }: ClusterNode, withVoters: ReadonlySet<string>): string {
  if (voter) return 'yes';
  return withVoters.has(enclave) ? 'no' : '-';
}

/** Shows a live node's first problem instead of `alive`. `nodes show` lists all of them. */
function healthText(node: ClusterNode): string {
  const state = stateText(node);
  return state === 'alive' ? (node.problems?.[0] ?? state) : state;
}

function storageText({ storage }: ClusterNode): string {
  if (storage === undefined) return '-';
  const { bytes, max_bytes: max } = storage;
  return max ? `${sizeText(bytes)} (${Math.floor((100 * bytes) / max)}%)` : sizeText(bytes);
}

function msText(ms: number | undefined): string {
  return ms === undefined ? '-' : `${ms < 1 ? ms : Math.round(ms)} ms`;
}

interface NodeColumn extends TableColumn {
  /** @param withVoters the enclaves whose voters are known */
  readonly cell: (node: ClusterNode, withVoters: ReadonlySet<string>) => string;
  /** Replaces `cell` in a pipe. `false` omits the column there, because scripts select fields by position. */
  readonly piped?: ((node: ClusterNode) => string) | false;
}

const COLUMNS: readonly NodeColumn[] = [
  { name: 'ID', cell: ({ id }) => id },
  { name: 'ADDRESS', rank: 1, cell: addressOf },
  { name: 'ENCLAVE', rank: 3, usual: [DEFAULT_ENCLAVE], cell: ({ enclave }) => enclave },
  { name: 'STATE', cell: healthText, piped: stateText },
  { name: 'STORAGE', usual: [], cell: storageText, piped: false },
  { name: 'RTT', usual: [], cell: (node) => msText(node.round_trip_ms), piped: false },
  { name: 'LAG', usual: [], cell: (node) => msText(node.lag_ms), piped: false },
  { name: 'HEARD', rank: 4, usual: ['this node', 'now'], cell: heardText },
  {
    name: 'ROLE',
    rank: 8,
    usual: ['member'],
    cell: ({ role = '-' }) => roleText(role),
    piped: ({ role = '-' }) => role,
  },
  { name: 'CHILDREN', rank: 9, usual: ['0'], cell: ({ children }) => String(children?.length ?? '-') },
  { name: 'VERSION', rank: 6, usual: [], cell: ({ version = '-' }) => version },
  { name: 'ZONE', rank: 7, usual: [], cell: ({ zone = '-' }) => zone },
  { name: 'VOTER', rank: 5, usual: ['yes'], cell: voterText },
];
const ROOT: NodeColumn = { name: 'ROOT', rank: 2, cell: ({ root }) => (root ? 'yes' : 'no') };

/** The header and rows of `nodes ls`. */
export function nodeTable(nodes: readonly ClusterNode[], isTty: boolean): [readonly TableColumn[], TableRows] {
  const known = nodes.some(({ root }) => root) ? [...COLUMNS, ROOT] : COLUMNS;
  // Nodes take turns probing, so the last contact says nothing while they all answer.
  const allAnswer = nodes.every((node) => stateText(node) === 'alive');
  const columns = known.filter(({ name, piped }) => (isTty ? !(name === 'HEARD' && allAnswer) : piped !== false));
  const withVoters = new Set(nodes.filter(({ voter }) => voter).map(({ enclave }) => enclave));
  const rows = nodes.map((node) =>
    columns.map(({ cell, piped }) => (!isTty && piped ? piped(node) : cell(node, withVoters))),
  );
  return [columns, rows];
}

/** `nodes show` lists all of a node's children. */
const MAX_NAMED = 20;

/** Names the attached nodes below the table, which has no room for them. */
export function attachedLines(output: CliOutput, nodes: readonly ClusterNode[]): string {
  const rows = nodes.flatMap(({ id, children = [] }) => {
    const names = children.toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true }));
    return names.length === 0 ? [] : [[`attached to ${id}`, listed(names, MAX_NAMED)]];
  });
  return rows.length === 0 ? '' : `\n${renderTable(output, undefined, rows)}`;
}
