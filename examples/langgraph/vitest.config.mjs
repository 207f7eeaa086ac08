// The validation suite expects Vitest's functions as globals.
export default { test: { globals: true, testTimeout: 30_000, hookTimeout: 30_000 } };
