// biome-ignore lint/style/noDefaultExport: Vitest reads the default export.
export default { cacheDir: '../../../build/user-tests', test: { globals: true } };
