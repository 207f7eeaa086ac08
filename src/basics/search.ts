/**
 * Binary search. Returns the first index below `length` for which `isBefore` is false, or `length` if there is none.
 * `isBefore` must be true for all indexes before that one, and for none after it.
 */
export function firstIndex(length: number, isBefore: (index: number) => boolean): number {
  let low = 0;
  let high = length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}
