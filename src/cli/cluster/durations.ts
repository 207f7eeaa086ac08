const UNITS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1000],
] as const;

/** Formats a duration in the largest unit that fits. Returns `undefined` below one second. */
export function amountOf(ms: number): string | undefined {
  const [unit, unitMs] = UNITS.find(([, size]) => ms >= size) ?? [];
  return unit === undefined ? undefined : `${Math.floor(ms / unitMs)} ${unit}`;
}

export function agoText(ms: number): string {
  const amount = amountOf(ms);
  return amount === undefined ? 'now' : `${amount} ago`;
}
