import type { OverviewNode } from '../api/status/overview-json.js';
import { audienceText } from '../basics/reach.js';
import { conditionOf, type DisplayedCluster, isLive, isNotable, NEARLY_FULL, transientCondition } from './cluster.js';
import { byId, html, Keyed, setText, setTexts } from './dom.js';
import { count, milliseconds, stateText, storageText, type Transient, transientText } from './format.js';
import type { ShortNames } from './names.js';

/** The columns after the id. Those that show a fault come first, because a narrow window cuts off the last ones. */
const COLUMNS = [
  'state',
  'storage',
  'round-trip',
  'lag',
  'keys',
  'voter',
  'root',
  'zone',
  'enclave',
  'address',
  'version',
  'open-to',
] as const;

type Column = (typeof COLUMNS)[number];
type Cells = Readonly<Partial<Record<Column, string>>>;

const HINTS: Cells = {
  'round-trip': 'How long the node takes to answer this node',
  'open-to': 'Who can read and write through the node',
  lag: 'How long a request waits because the process is busy or paused',
};

interface NodeRow {
  /** A dead member and an attached node may have the same id. */
  readonly key: string;
  readonly id: string;
  readonly className: string;
  readonly cells: Cells;
  readonly node: OverviewNode | undefined;
}

const URGENCY = { dead: 0, suspect: 1, troubled: 2, alive: 3, removed: 4, left: 5 } as const;

/** Further rows appear on request, so that a large cluster doesn't push the rest of the page out of sight. */
const FIRST_ROWS = 12;

/** Lists every node as text, with more detail than the diagram. */
export class NodeTable {
  readonly #body: HTMLElement;
  readonly #rows: Keyed<HTMLElement>;
  readonly #showAll = byId('all-nodes');

  /** @param point called with the id of the hovered row, and with `undefined` when the pointer leaves */
  constructor(body: HTMLElement, point: (id: string | undefined) => void) {
    this.#body = body;
    byId('node-columns').append(...COLUMNS.map(newHeading));
    this.#rows = new Keyed(body, newRow);
    body.addEventListener('pointerover', ({ target }) => {
      point(target instanceof Element ? target.closest('tr')?.dataset['id'] : undefined);
    });
    body.addEventListener('pointerleave', () => point(undefined));
    this.#showAll.addEventListener('click', () => {
      this.#showAll.setAttribute('aria-pressed', String(body.classList.toggle('all')));
    });
  }

  /** Sorts failing nodes first, and lists each transient under its parent. */
  show({ substrates, transients }: DisplayedCluster, names: ShortNames): void {
    const sorted = [...substrates].sort((a, b) => URGENCY[conditionOf(a)] - URGENCY[conditionOf(b)]);
    const attached = (parent: string | undefined) =>
      transients.filter((transient) => transient.parent === parent).map(rowOfTransient);
    const withVoters = new Set(substrates.filter(({ voter }) => voter).map(({ enclave }) => enclave));
    const rows = sorted.flatMap((node) => [rowOf(node, withVoters.has(node.enclave)), ...attached(node.id)]);
    const enclaves = new Set(substrates.map(({ enclave }) => enclave));
    this.#body.parentElement?.classList.toggle('one-enclave', enclaves.size < 2);
    this.#body.parentElement?.classList.toggle('no-zones', !substrates.some(({ zone }) => zone));
    this.#body.parentElement?.classList.toggle('no-roots', !substrates.some(({ root }) => root));
    const isAttached = transients.some(({ isSelf }) => isSelf);
    this.#body.parentElement?.classList.toggle('attached', isAttached);
    const known = new Set(substrates.map(({ id }) => id));
    const others = transients.filter(({ parent }) => parent === undefined || !known.has(parent)).map(rowOfTransient);
    const all = [...others, ...rows].map((row, index) =>
      index >= FIRST_ROWS && !isNotable(row.node) ? { ...row, className: `${row.className} extra` } : row,
    );
    this.#showAll.hidden = all.slice(FIRST_ROWS).every(({ node }) => isNotable(node));
    setText(this.#showAll, `Show all ${count(all.length)} nodes`);
    this.#rows.show(
      all,
      ({ key }) => key,
      (element, row) => drawRow(element, row, names),
    );
  }
}

function rowOf(node: OverviewNode, areVotersKnown: boolean): NodeRow {
  const { id, self, address, http_port: port, enclave, zone = '', version = '' } = node;
  const voter = node.voter ? 'yes' : 'no';
  const host = address.includes(':') ? `[${address}]` : address;
  const cells = {
    ...{ enclave, zone, version, state: stateText(node), address: `${host}:${port}` },
    voter: areVotersKnown ? voter : '',
    root: node.root ? 'yes' : 'no',
    ...(isLive(node) && figuresOf(node)),
  };
  return { key: `member ${id}`, id, node, cells, className: `${conditionOf(node)}${self ? ' self' : ''}` };
}

function rowOfTransient(transient: Transient): NodeRow {
  const { id, node, isSelf } = transient;
  const cells = { state: transientText(transient), ...(node && figuresOf(node)) };
  const className = `transient ${transientCondition(transient)}${isSelf ? ' self' : ''}`;
  return { key: `attached ${id}`, id, node, cells, className };
}

function figuresOf({ storage, round_trip_ms: roundTripMs, lag_ms: lagMs, keys, reach }: OverviewNode): Cells {
  return {
    storage: storage ? storageText(storage) : '',
    'round-trip': milliseconds(roundTripMs),
    lag: milliseconds(lagMs),
    keys: keys === undefined ? '' : count(keys),
    'open-to': reach ? audienceText(reach, 'data') : '',
  };
}

function newHeading(column: Column): HTMLElement {
  const heading = html('th', column, column.replace('-', ' '));
  heading.setAttribute('scope', 'col');
  heading.title = HINTS[column] ?? '';
  return heading;
}

function newRow(): HTMLElement {
  const head = html('th', 'id', html('span'), html('b'), html('span'));
  head.setAttribute('scope', 'row');
  return html('tr', '', head, ...COLUMNS.map((column) => html('td', column)));
}

function drawRow(row: HTMLElement, { id, className, cells, node }: NodeRow, names: ShortNames): void {
  if (row.className !== className) row.className = className;
  row.dataset['id'] = id;
  setTexts(row.querySelectorAll('th > *'), names.partsOf(id));
  const texts = COLUMNS.map((column) => (column === 'state' ? names.inText(cells.state ?? '') : (cells[column] ?? '')));
  setTexts(row.querySelectorAll('td'), texts);
  drawLevels(row, node);
}

/** Sizes the storage bar, and highlights the figures that are too high. */
function drawLevels(row: HTMLElement, { storage, problems = [] }: Partial<OverviewNode> = {}): void {
  const share = storage?.max_bytes ? storage.bytes / storage.max_bytes : 0;
  row.style.setProperty('--used', `${Math.round(100 * share)}%`);
  row.querySelector('.storage')?.classList.toggle('high', share >= NEARLY_FULL || problems.includes('full'));
  row.querySelector('.lag')?.classList.toggle('high', problems.includes('stalling'));
}
