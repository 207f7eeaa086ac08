import type { OverviewNode } from '../api/status/overview-json.js';
import { groupBy } from '../basics/group-by.js';
import { type DisplayedCluster, isNotable } from './cluster.js';
import type { Transient } from './format.js';

const TURN = 2 * Math.PI;
/** The first node is at the top. */
const TOP = -TURN / 4;
/** Maximum angle over which one substrate's transients fan out. */
const MAX_FAN = 0.3 * TURN;
const MAX_ROWS = 12;
const MARGIN = 10;
const ENCLAVE_MARGIN = 20;

export interface Spot<T> {
  readonly item: T;
  readonly x: number;
  readonly y: number;
  /** Direction from the centre, in radians clockwise from the right. */
  readonly angle: number;
}

/** The section of the ring that one enclave occupies. */
export interface Arc {
  readonly name: string;
  readonly from: number;
  readonly to: number;
}

/** Positions in pixels. Substrates sit on the ring, and transients sit outside it, next to their parent. */
export interface RingLayout {
  readonly width: number;
  readonly height: number;
  readonly radius: number;
  /** Radius of a substrate's mark (`size`) and a transient's mark (`smallSize`). */
  readonly size: number;
  readonly smallSize: number;
  /** Distance along the ring between neighbouring substrates. */
  readonly spacing: number;
  readonly substrates: readonly Spot<OverviewNode>[];
  readonly transients: readonly (Spot<Transient> & { readonly parent: { readonly x: number; readonly y: number } })[];
  /** Angle between neighbours, in radians. */
  readonly step: number;
  /** Empty if there is only one enclave. */
  readonly arcs: readonly Arc[];
}

export function layoutOf(
  groups: readonly (readonly OverviewNode[])[],
  { transients }: DisplayedCluster,
  width: number,
  height: number,
): RingLayout {
  const gaps = groups.length > 1 ? groups.length : 0;
  const step = TURN / Math.max(1, groups.flat().length + gaps);
  const families = groupBy(transients, ({ parent }) => parent ?? '');
  const most = Math.max(0, ...[...families.values()].map(({ length }) => length));
  const outer = Math.min(width, height) / 2 - (gaps > 0 ? ENCLAVE_MARGIN : MARGIN);
  const { radius, rowGap, perRow } = widestRing(outer, step, most);
  const spacing = Math.min(step, TURN / 3) * radius;
  const size = Math.min(outer / 17, Math.max(2.5, spacing * 0.36));
  const at = (angle: number, r: number) => ({
    x: width / 2 + r * Math.cos(angle),
    y: height / 2 + r * Math.sin(angle),
  });

  const substrates: Spot<OverviewNode>[] = [];
  const arcs: Arc[] = [];
  let angle = TOP;
  for (const group of groups) {
    const from = angle;
    for (const item of group) {
      substrates.push({ item, angle, ...at(angle, radius) });
      angle += step;
    }
    if (gaps > 0) arcs.push({ name: group[0]?.enclave ?? '', from: from - step / 2, to: angle - step / 2 });
    if (gaps > 0) angle += step;
  }

  const angles = new Map(substrates.map((spot) => [spot.item.id, spot.angle]));
  const placed = [...families].flatMap(([parent, family]) => {
    const middle = angles.get(parent) ?? TOP + step / 2;
    return family.map((item, index) => {
      const row = Math.floor(index / perRow);
      const inRow = Math.min(perRow, family.length - row * perRow);
      const fan = Math.min(Math.min(step * 0.9, MAX_FAN), (inRow * rowGap * 1.1) / radius);
      const own = middle + ((index % perRow) + 0.5 - inRow / 2) * (fan / inRow);
      return { item, angle: own, ...at(own, radius + size + (row + 0.9) * rowGap), parent: at(middle, radius) };
    });
  });
  return {
    width,
    height,
    radius,
    step,
    size,
    smallSize: Math.min(size * 0.6, rowGap * 0.3),
    spacing,
    substrates,
    transients: placed,
    arcs,
  };
}

/**
 * Finds the largest ring that leaves enough room outside it for the transients. `most` is the highest number of
 * transients per parent.
 */
function widestRing(outer: number, step: number, most: number): { radius: number; rowGap: number; perRow: number } {
  const rowGap = Math.max(7, outer / 14);
  for (let rows = Math.min(1, most); ; rows++) {
    const radius = outer - outer / 17 - rows * rowGap;
    const perRow = Math.max(1, Math.floor((Math.min(step * 0.9, MAX_FAN) * radius) / rowGap));
    if (perRow * rows >= most) return { radius, rowGap, perRow };
    if (rows === MAX_ROWS || radius < outer / 2)
      return { radius, rowGap: rowGap / 2, perRow: Math.ceil(most / rows / 2) };
  }
}

/** Minimum distance between two radial labels, in pixels. */
const LINE = 12.5;
/** Width of one label character, in pixels. */
export const CHARACTER = 6.7;
const MAX_NAMED_TRANSIENTS = 12;

export type SubstrateSpot = Spot<OverviewNode>;
export type TransientSpot = RingLayout['transients'][number];

/** Radius of the area in the centre that is reserved for the replica count, in pixels. */
const MIDDLE = 66;
/** Distance between a mark and its label, in pixels. */
export const LABEL_GAP = 8;
/** Shorter labels don't identify a node. */
const MIN_LABEL = 4;

/**
 * Picks the substrates to label, and the number of characters that fit. Labels run toward the centre, so they must end
 * before they reach the replica count or each other. If not all labels fit, picks this node and the suspect or dead
 * nodes, skipping labels that would overlap.
 */
export function namedIn({ substrates, step, radius, size }: RingLayout): { ids: ReadonlySet<string>; length: number } {
  const lengthTo = (inner: number) => Math.floor((radius - size - LABEL_GAP - inner) / CHARACTER);
  const lengthOfAll = lengthTo(Math.max(MIDDLE, LINE / step));
  if (lengthOfAll >= MIN_LABEL) return { ids: new Set(substrates.map(({ item }) => item.id)), length: lengthOfAll };
  const inner = Math.max(MIDDLE, radius / 2);
  const length = lengthTo(inner);
  if (length < MIN_LABEL) return { ids: new Set(), length: MIN_LABEL };
  const named: SubstrateSpot[] = [];
  for (const spot of substrates.filter(({ item }) => isNotable(item))) {
    const isApart = ({ x, y }: SubstrateSpot) => (Math.hypot(x - spot.x, y - spot.y) * inner) / radius >= LINE;
    if (named.every(isApart)) named.push(spot);
  }
  return { ids: new Set(named.map(({ item }) => item.id)), length };
}

/** Returns how many label characters fit between a transient's mark and the edge of the diagram. */
export function roomOf({ angle, x }: TransientSpot, { width, smallSize }: RingLayout): number {
  return Math.floor(((isLeft(angle) ? x : width - x) - smallSize - 8) / CHARACTER);
}

export function isLeft(angle: number): boolean {
  return Math.cos(angle) < -0.01;
}

/** Picks the transients whose labels overlap no other label or mark. This node is always labelled. */
export function namedTransientsIn(layout: RingLayout): ReadonlySet<string> {
  const { transients, substrates, arcs, size, smallSize } = layout;
  const own = transients.filter(({ item }) => item.isSelf);
  if (transients.length > MAX_NAMED_TRANSIENTS || arcs.length > 0) return new Set(own.map(({ item }) => item.id));
  const boxAround = ({ x, y }: { readonly x: number; readonly y: number }, radius: number) => {
    return { from: x - radius, to: x + radius, above: y - radius, below: y + radius };
  };
  const taken = [
    ...substrates.map((spot) => boxAround(spot, size)),
    ...transients.map((spot) => boxAround(spot, smallSize)),
  ];
  const named = new Set<string>();
  for (const spot of [...own, ...transients.filter(({ item }) => !item.isSelf)]) {
    const room = roomOf(spot, layout);
    const length = Math.min([...spot.item.id].length, Math.max(6, room)) * CHARACTER;
    const near = smallSize + 4;
    const [from, to] = isLeft(spot.angle)
      ? [spot.x - near - length, spot.x - near]
      : [spot.x + near, spot.x + near + length];
    const box = { from, to, above: spot.y - LINE / 2, below: spot.y + LINE / 2 };
    const isFree = taken.every((other) => areApart(other, box));
    if (!spot.item.isSelf && (room < 6 || !isFree)) continue;
    named.add(spot.item.id);
    taken.push(box);
  }
  return named;
}

type Box = Readonly<Record<'from' | 'to' | 'above' | 'below', number>>;

function areApart(a: Box, b: Box): boolean {
  return a.to < b.from || a.from > b.to || a.below < b.above || a.above > b.below;
}
