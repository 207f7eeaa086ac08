import fc from 'fast-check';
import { describe, expect } from 'vitest';
import { printable } from '../../src/basics/text.js';
import { OPTIONS, SETTING_NAMES } from '../../src/config/options.js';
import { resolveConfig } from '../../src/config/resolve.js';
import { similarNames } from '../../src/config/similar-names.js';
import { flagOf, formatDuration, variableOf } from '../../src/config/value-types.js';
import { parseDuration } from '../../src/contract/http-api.js';
import { forAll } from '../support/property.js';

const anyValue = fc.oneof(fc.string({ unit: 'binary' }), fc.string(), fc.integer().map(String), fc.float().map(String));
const variables = SETTING_NAMES.map((name) => variableOf(OPTIONS[name]));
const flagNames = SETTING_NAMES.map((name) => flagOf(OPTIONS[name]).slice(2));

describe('configuration', () => {
  forAll(
    [
      fc.dictionary(
        fc.oneof(
          fc.constantFrom(...variables),
          fc.string().map((name) => `REPRAM_${name}`),
        ),
        anyValue,
      ),
      fc.dictionary(fc.constantFrom(...flagNames), fc.oneof(anyValue, fc.boolean())),
      anyValue,
    ],
    { numRuns: 25 },
  )('resolves any input or reports printable problems, and never throws', (env, flags, toml) => {
    const result = resolveConfig({ env, flags: { ...flags, config: 'f.toml' }, readFile: () => toml });
    for (const line of [...result.warnings, ...(result.ok ? [] : result.problems)]) expect(line).toBe(printable(line));
    if (!result.ok) expect(result.problems.length).toBeGreaterThan(0);
  });

  forAll([fc.integer({ min: 0, max: 100 * 3_600_000 })])(
    'round-trips a duration through formatting and parsing',
    (ms) => {
      expect(parseDuration(formatDuration(ms))).toBe(ms);
    },
  );

  forAll([anyValue])('suggests only names that exist', (name) => {
    for (const suggestion of similarNames(name, variables)) expect(variables).toContain(suggestion);
  });

  forAll([fc.string({ unit: 'binary' })])('printable() is idempotent and leaves no control characters', (text) => {
    expect(printable(printable(text))).toBe(printable(text));
    expect(printable(text)).not.toMatch(/[\p{Cc}\p{Bidi_Control}\p{Cs}\u2028\u2029]/u);
  });
});
