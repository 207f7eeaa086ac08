import { afterAll, beforeAll, expect } from 'vitest';

/**
 * Collects uncaught exceptions and unhandled rejections while the file's tests run, and fails the file if there are
 * any.
 */
export function watchEscapes(): readonly unknown[] {
  const escaped: unknown[] = [];
  const onEscape = (error: unknown): void => void escaped.push(error);
  beforeAll(() => {
    process.on('unhandledRejection', onEscape).on('uncaughtException', onEscape);
  });
  afterAll(() => {
    process.off('unhandledRejection', onEscape).off('uncaughtException', onEscape);
    expect(escaped).toEqual([]);
  });
  return escaped;
}
