/** Multiplies the number of random cases in every property test. `npm test` uses 1, and CI uses more. */
export const PROPERTY_EFFORT: number = Number(process.env['PROPERTY_EFFORT'] || 1);

if (!Number.isInteger(PROPERTY_EFFORT) || PROPERTY_EFFORT < 1) {
  throw new Error(`PROPERTY_EFFORT must be a positive integer, not "${process.env['PROPERTY_EFFORT']}"`);
}
