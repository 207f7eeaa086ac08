import type { OverviewNode } from '../node/status/overview-json.js';
import { type DisplayedCluster, isLive } from './cluster.js';
import { html, Keyed, setText } from './dom.js';
import type { Transient } from './format.js';
import { count, stateText, transientText } from './format.js';
import type { ShortNames } from './names.js';

interface NodeRow {
  readonly id: string;
  readonly className: string;
  readonly state: string;
  readonly place: string;
  readonly enclave: string;
  readonly zone: string;
  readonly voter: string;
  readonly root: string;
  readonly keys: string;
  readonly version: string;
}

const URGENCY = { dead: 0, suspect: 1, alive: 2, removed: 3, left: 4 } as const;

/** Lists every node as text, with more detail than the diagram. */
export class NodeTable {
  readonly #body: HTMLElement;
  readonly #rows: Keyed<HTMLElement>;

  /** @param point called with the id of the hovered row, and with `undefined` when the pointer leaves */
  constructor(body: HTMLElement, point: (id: string | undefined) => void) {
    this.#body = body;
    this.#rows = new Keyed(body, newRow);
    body.addEventListener('pointerover', ({ target }) => {
      point(target instanceof Element ? target.closest('tr')?.dataset['id'] : undefined);
    });
    body.addEventListener('pointerleave', () => point(undefined));
  }

  /** Sorts failing nodes first, and lists each transient under its parent. */
  show({ substrates, transients }: DisplayedCluster, names: ShortNames): void {
    const sorted = [...substrates].sort((a, b) => URGENCY[a.state] - URGENCY[b.state]);
    const attached = (parent: string | undefined) =>
      transients.filter((transient) => transient.parent === parent).map(rowOfTransient);
    const withVoters = new Set(substrates.filter(({ voter }) => voter).map(({ enclave }) => enclave));
    const rows = sorted.flatMap((node) => [rowOf(node, withVoters.has(node.enclave)), ...attached(node.id)]);
    const enclaves = new Set(substrates.map(({ enclave }) => enclave));
    this.#body.parentElement?.classList.toggle('one-enclave', enclaves.size < 2);
    this.#body.parentElement?.classList.toggle('no-zones', !substrates.some(({ zone }) => zone));
    this.#body.parentElement?.classList.toggle('no-roots', !substrates.some(({ root }) => root));
    const known = new Set(substrates.map(({ id }) => id));
    const others = transients.filter(({ parent }) => parent === undefined || !known.has(parent)).map(rowOfTransient);
    this.#rows.show(
      [...others, ...rows],
      ({ id }) => id,
      (element, row) => drawRow(element, row, names),
    );
  }
}

function rowOf(node: OverviewNode, areVotersKnown: boolean): NodeRow {
  const { id, state, self, address, http_port: port, enclave, zone = '', keys, version = '' } = node;
  const voter = node.voter ? 'yes' : 'no';
  const host = address.includes(':') ? `[${address}]` : address;
  return {
    ...{ id, enclave, zone, version, state: stateText(node), place: `${host}:${port}` },
    voter: areVotersKnown ? voter : '',
    root: node.root ? 'yes' : 'no',
    keys: keys === undefined || !isLive(node) ? '' : count(keys),
    className: `${state}${self ? ' self' : ''}`,
  };
}

function rowOfTransient(transient: Transient): NodeRow {
  const className = `transient ${transient.isAdrift ? 'adrift' : 'alive'}${transient.isSelf ? ' self' : ''}`;
  return {
    id: transient.id,
    className,
    state: transientText(transient),
    place: '',
    enclave: '',
    zone: '',
    voter: '',
    root: '',
    keys: '',
    version: '',
  };
}

function newRow(id: string): HTMLElement {
  const head = html('th', 'id', html('span'), html('b'), html('span'));
  head.setAttribute('scope', 'row');
  const cells = ['state', 'place', 'enclave', 'zone', 'voter', 'root', 'keys', 'version'].map((name) =>
    html('td', name),
  );
  const row = html('tr', '', head, ...cells);
  row.dataset['id'] = id;
  return row;
}

function drawRow(
  row: HTMLElement,
  { id, className, state, place, enclave, zone, voter, root, keys, version }: NodeRow,
  names: ShortNames,
): void {
  if (row.className !== className) row.className = className;
  for (const [index, text] of names.partsOf(id).entries()) {
    const part = row.firstElementChild?.children[index];
    if (part !== undefined) setText(part, text);
  }
  for (const [index, text] of [names.inText(state), place, enclave, zone, voter, root, keys, version].entries()) {
    const cell = row.children[index + 1];
    if (cell !== undefined) setText(cell, text);
  }
}
