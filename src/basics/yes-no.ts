/** The words that turn a setting on or off. */
export const YES: readonly string[] = ['true', '1', 'yes', 'on'];
export const NO: readonly string[] = ['false', '0', 'no', 'off'];

/** Ignores case. Returns `undefined` for any other text. */
export function parseYesOrNo(text: string): boolean | undefined {
  const word = text.toLowerCase();
  if (YES.includes(word)) return true;
  return NO.includes(word) ? false : undefined;
}
