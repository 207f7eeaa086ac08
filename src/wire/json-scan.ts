const QUOTE = 0x22;
const COMMA = 0x2c;
const BACKSLASH = 0x5c;
/** How each byte changes the depth. */
const STEPS = Int8Array.from({ length: 256 }, (_, byte) => {
  const character = String.fromCharCode(byte);
  return Number('[{'.includes(character)) - Number(']}'.includes(character));
});
const NUMBER_STARTS: ReadonlySet<number> = new Set(Buffer.from('0123456789-'));
const NUMBER_BYTES: ReadonlySet<number | undefined> = new Set(Buffer.from('0123456789+-.eE'));

/** `JSON.stringify` overflows the stack at a few thousand levels. */
export const MAX_JSON_DEPTH = 1000;

/**
 * Checks the size and depth of a JSON text without parsing it. Unlike `countsAtMost`, it skips strings.
 *
 * @param onNumber gets the position of each number
 */
export function isJsonWithin(
  json: Uint8Array,
  maxValues: number,
  onNumber?: (start: number, end: number) => void,
): boolean {
  let values = 1;
  let numbers = 0;
  let depth = 0;
  for (let at = 0; at < json.length; at++) {
    const byte = json[at] as number;
    const step = STEPS[byte] as number;
    depth += step;
    if (byte === QUOTE) at = endOfString(json, at);
    else if (byte === COMMA || step > 0) values++;
    else if (NUMBER_STARTS.has(byte)) {
      const start = at;
      at = endOfNumber(json, at);
      numbers++;
      onNumber?.(start, at + 1);
    }
    if (Math.max(values, numbers) > maxValues || depth > MAX_JSON_DEPTH) return false;
  }
  return true;
}

function endOfString(json: Uint8Array, start: number): number {
  let at = start + 1;
  while (at < json.length && json[at] !== QUOTE) at += json[at] === BACKSLASH ? 2 : 1;
  return at;
}

function endOfNumber(json: Uint8Array, start: number): number {
  let at = start;
  while (NUMBER_BYTES.has(json[at + 1])) at++;
  return at;
}
