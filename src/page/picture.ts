import type { Overview } from '../api/status/overview-json.js';
import { conditionOf, type DisplayedCluster, groupsOf, isNotable, transientCondition } from './cluster.js';
import { Keyed, set, setText, setTexts, svg, visible } from './dom.js';
import { shortened, stateText, transientText } from './format.js';
import {
  type Arc,
  CHARACTER,
  isLeft,
  LABEL_GAP,
  layoutOf,
  namedIn,
  namedTransientsIn,
  type RingLayout,
  roomOf,
  type SubstrateSpot,
  type TransientSpot,
} from './layout.js';
import { labelsFor, type ShortNames } from './names.js';

/** Duration of the animation that highlights a state change. */
const RIPPLE_MS = 1400;

/**
 * Each state has its own shape: a disc, a disc with an exclamation mark, a thick ring, a dashed ring with a cross, a
 * thin ring, or a ring with a slash.
 */
function newMark(id: string): SVGGElement {
  const group = svg('g', { 'data-id': id });
  const parts = [svg('circle', { class: 'halo' }), svg('circle', { class: 'disc' }), svg('path', { class: 'stroke' })];
  group.append(svg('title'), ...parts, svg('text'));
  return group;
}

/** The children that `newMark` creates. */
type MarkParts = [title: Element, halo: Element, disc: Element, stroke: Element, text: Element];

interface Mark {
  readonly x: number;
  readonly y: number;
  readonly size: number;
  readonly className: string;
  readonly title: string;
  readonly label: string;
  /** If false, the label appears only on hover. */
  readonly isNamed: boolean;
  /** Position of the label relative to the centre of the mark. */
  readonly place: Readonly<Record<string, string | number>>;
}

function drawMark(group: SVGGElement, mark: Mark): void {
  const { x, y, size, className, title, label, isNamed, place } = mark;
  const [name, halo, disc, stroke, text] = [...group.children] as MarkParts;
  const before = group.getAttribute('class');
  set(group, { class: className });
  group.style.transform = `translate(${x.toFixed(1)}px, ${y.toFixed(1)}px)`;
  setText(name, title);
  set(halo, { r: size + Math.max(3, size * 0.4) });
  set(disc, { r: size });
  set(stroke, { d: signOf(className, size * 0.45) });
  setText(text, label);
  set(text, { ...place, class: isNamed ? '' : 'unnamed' });
  if (before !== null && before !== className) ripple(halo);
}

function signOf(className: string, arm: number): string {
  if (className.includes(' troubled')) return `M0 ${-arm}V${arm / 4}M0 ${arm}v0.1`;
  const slash = `M${-arm} ${-arm}L${arm} ${arm}`;
  return className.includes(' dead') ? `${slash}M${-arm} ${arm}L${arm} ${-arm}` : slash;
}

function ripple(halo: Element): void {
  if (matchMedia('(prefers-reduced-motion: reduce)').matches) return;
  const begin = { opacity: 1, strokeWidth: '3px', transform: 'scale(1)' };
  const end = { opacity: 0, strokeWidth: '1px', transform: 'scale(3.5)' };
  halo.animate([begin, end], { duration: RIPPLE_MS, easing: 'ease-out' });
}

/** Positions a horizontal label next to its mark, on the inside of the ring. */
function across(angle: number, size: number): Mark['place'] {
  const cos = Math.cos(angle);
  const sin = Math.sin(angle);
  const away = size + 9;
  if (Math.abs(cos) < 0.3) return { x: 0, y: 4 - sin * (away + 6), 'text-anchor': 'middle', transform: '' };
  const anchor = cos > 0 ? 'end' : 'start';
  return { x: -Math.sign(cos) * away, y: 4 - sin * away * 0.6, 'text-anchor': anchor, transform: '' };
}

/** Positions a radial label, running from the mark toward the centre of the ring. */
function along(angle: number, size: number): Mark['place'] {
  const isLeft = Math.cos(angle) < 0;
  const degrees = (angle * 180) / Math.PI + (isLeft ? 180 : 0);
  const x = (isLeft ? 1 : -1) * (size + LABEL_GAP);
  return { x, y: 4, 'text-anchor': isLeft ? 'start' : 'end', transform: `rotate(${degrees.toFixed(1)})` };
}

/** Labels are horizontal if substrates are at least this many pixels apart, and radial otherwise. */
const ACROSS = 125;
/** Minimum mark radius for this node and for failing nodes, so they stay visible in a large cluster. */
const NOTABLE = 5;
/** With more nodes than this, the diagram gets more room. */
const CROWD = 6;

/**
 * Draws the cluster as a ring of substrates, with each transient linked to its parent. `layoutOf` computes the
 * positions. `NodeTable` shows the same information as text.
 */
export class Picture {
  readonly #svg: SVGSVGElement;
  readonly #quorum = svg('text', { class: 'quorum' });
  readonly #captions = [svg('text', { class: 'caption' }), svg('text', { class: 'caption' })] as const;
  readonly #tracks: Keyed<SVGPathElement>;
  readonly #arcs: Keyed<SVGGElement>;
  readonly #links: Keyed<SVGPathElement>;
  readonly #transients: Keyed<SVGGElement>;
  readonly #substrates: Keyed<SVGGElement>;

  constructor(root: SVGSVGElement) {
    this.#svg = root;
    const layer = () => root.appendChild(svg('g'));
    root.append(this.#quorum, ...this.#captions);
    this.#tracks = new Keyed(layer(), () => svg('path'));
    this.#arcs = new Keyed(layer(), newArc);
    this.#links = new Keyed(layer(), () => svg('path'));
    this.#transients = new Keyed(layer(), newMark);
    this.#substrates = new Keyed(layer(), newMark);
  }

  show(overview: Overview, cluster: DisplayedCluster, names: ShortNames): void {
    this.#svg.classList.toggle('crowded', cluster.substrates.length + cluster.transients.length > CROWD);
    const { width, height } = this.#svg.getBoundingClientRect();
    if (width === 0) return;
    const layout = layoutOf(groupsOf(cluster, overview.enclave), cluster, width, height);
    const { substrates, transients, arcs } = layout;
    const idOf = ({ item }: { readonly item: { readonly id: string } }) => item.id;
    set(this.#svg, { viewBox: `0 0 ${Math.round(width)} ${Math.round(height)}` });
    this.#drawMiddle(overview, layout);
    this.#tracks.show(substrates, idOf, (path, spot) => drawTrack(path, spot, layout));
    this.#arcs.show(
      arcs,
      ({ name }) => name,
      (group, arc) => drawArc(group, arc, layout),
    );
    this.#links.show(transients, idOf, drawLink);
    const namedTransients = namedTransientsIn(layout);
    // An escape takes room, so it must be there before a label is shortened.
    const nameOf = (id: string) => visible(names.of(id));
    const labelOf = labelsFor([...substrates, ...transients].map(({ item }) => nameOf(item.id)));
    this.#transients.show(transients, idOf, (group, spot) => {
      const label = labelOf(nameOf(spot.item.id), Math.max(6, roomOf(spot, layout)));
      drawTransient(group, spot, layout, { label, isNamed: namedTransients.has(spot.item.id) });
    });
    const { ids, length } = namedIn(layout);
    this.#substrates.show(substrates, idOf, (group, spot) => {
      const label = labelOf(nameOf(spot.item.id), length);
      drawSubstrate(group, spot, layout, { label, isNamed: ids.has(spot.item.id) });
    });
  }

  /** Highlights the mark of the node whose table row is hovered. */
  point(id: string | undefined): void {
    for (const mark of this.#svg.querySelectorAll('.mark')) {
      mark.classList.toggle('pointed', id !== undefined && mark.getAttribute('data-id') === visible(id));
    }
  }

  #drawMiddle(overview: Overview, { width, height }: RingLayout): void {
    const [own] = overview.enclaves;
    const x = width / 2;
    set(this.#quorum, { x, y: height / 2 - 2, class: own && own.live < own.quorum ? 'quorum lost' : 'quorum' });
    for (const [index, caption] of this.#captions.entries()) set(caption, { x, y: height / 2 + 17 + 15 * index });
    setTexts([this.#quorum, ...this.#captions], middleTexts(overview));
  }
}

/**
 * The text in the centre: the live replicas in this node's enclave or, on a transient, the number of possible parents.
 */
function middleTexts({ enclaves, nodes, voters }: Overview): readonly string[] {
  const [own] = enclaves;
  if (own === undefined) {
    const others = nodes.filter(({ self, state }) => !self && state === 'alive');
    return [String(others.length), `${others.length === 1 ? 'node' : 'nodes'} to attach to`];
  }
  const { name, live, replicas, quorum } = own;
  if (voters !== undefined && voters.live < voters.needed) {
    return [`${voters.live}/${voters.total}`, 'voters up', `a majority is ${voters.needed}`];
  }
  const answer = replicas === 1 ? 'replica up' : 'replicas up';
  const caption = enclaves.length > 1 ? `up in ${shortened(visible(name), 12)}` : answer;
  return [`${live}/${replicas}`, caption, `a write needs ${quorum}`];
}

/** Converts an angle and a distance from the centre to SVG path coordinates. */
function point({ width, height }: RingLayout, angle: number, radius: number): string {
  return `${(width / 2 + radius * Math.cos(angle)).toFixed(1)} ${(height / 2 + radius * Math.sin(angle)).toFixed(1)}`;
}

/**
 * Draws one node's segment of the ring. The node's state selects the style, so the ring looks broken at nodes that are
 * down.
 */
function drawTrack(path: SVGPathElement, { item, angle }: SubstrateSpot, layout: RingLayout): void {
  const { radius, step } = layout;
  const half = Math.min(step / 2, Math.PI * 0.999);
  const from = point(layout, angle - half, radius);
  const to = point(layout, angle + half, radius);
  const r = radius.toFixed(1);
  set(path, { d: `M${from}A${r} ${r} 0 ${half > Math.PI / 2 ? 1 : 0} 1 ${to}`, class: `track ${conditionOf(item)}` });
}

let arcsMade = 0;

/** Creates an enclave label that curves along the ring. */
function newArc(): SVGGElement {
  const group = svg('g', { class: 'arc' });
  const id = `arc-${++arcsMade}`;
  const text = svg('text');
  text.append(svg('textPath', { href: `#${id}`, startOffset: '50%', 'text-anchor': 'middle' }));
  group.append(svg('path', { id }), text);
  return group;
}

function drawArc(group: SVGGElement, { name, from, to }: Arc, layout: RingLayout): void {
  const path = group.querySelector('path');
  const text = group.querySelector('textPath');
  if (path === null || text === null) return;
  // Reverse the path in the lower half so that the label isn't upside down.
  const isBelow = Math.sin((from + to) / 2) > 0.1;
  const radius = Math.min(layout.width, layout.height) / 2 - (isBelow ? 3 : 12);
  const [start, end] = isBelow ? [to, from] : [from, to];
  const long = to - from > Math.PI ? 1 : 0;
  const sweep = isBelow ? 0 : 1;
  const r = radius.toFixed(1);
  set(path, { d: `M${point(layout, start, radius)}A${r} ${r} 0 ${long} ${sweep} ${point(layout, end, radius)}` });
  setText(text, shortened(visible(name), Math.max(3, Math.floor(((to - from) * radius) / CHARACTER))));
}

function drawLink(path: SVGPathElement, { x, y, parent, item }: TransientSpot): void {
  const d = `M${parent.x.toFixed(1)} ${parent.y.toFixed(1)}L${x.toFixed(1)} ${y.toFixed(1)}`;
  set(path, { d, class: item.isAdrift ? 'link adrift' : 'link' });
}

type Label = Pick<Mark, 'label' | 'isNamed'>;

function drawSubstrate(
  group: SVGGElement,
  spot: SubstrateSpot,
  { size: usual, spacing }: RingLayout,
  label: Label,
): void {
  const { item, angle, x, y } = spot;
  const size = isNotable(item) ? Math.max(usual, NOTABLE) : usual;
  const isAcross = spacing >= ACROSS;
  drawMark(group, {
    ...{ x, y, size, ...label },
    className: `mark ${conditionOf(item)}${item.self ? ' self' : ''}`,
    title: `${item.id}${item.root ? ' (root)' : ''}: ${stateText(item)}`,
    place: isAcross ? across(angle, size) : along(angle, size),
  });
}

function drawTransient(group: SVGGElement, spot: TransientSpot, layout: RingLayout, label: Label): void {
  const { item, angle, x, y } = spot;
  const { smallSize: size } = layout;
  const side = isLeft(angle) ? -1 : 1;
  drawMark(group, {
    ...{ x, y, size, ...label },
    className: `mark transient ${transientCondition(item)}${item.isSelf ? ' self' : ''}`,
    title: `${item.id}: ${transientText(item)}`,
    place: { x: side * (size + 6), y: 4, 'text-anchor': side < 0 ? 'end' : 'start' },
  });
}
