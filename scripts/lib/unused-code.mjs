// A rolldown plugin that leaves out the parts of packages that we never call, and that tree shaking can't remove.
import { normalize } from 'node:path';

const NOTHING = 'module.exports = undefined;';

/** The new source of each file, by the end of its path. */
const REPLACEMENTS = {
  // We use no pino transports. Their workers are separate files, which some bundlers try to find.
  'pino/lib/transport.js': NOTHING,
  // `whatwg-encoding` only reads byte order marks for us, so it needs none of these code pages.
  'iconv-lite/lib/index.js': NOTHING,
  // Our MCP server brings its own validator. The default validator inlines ajv and four more packages.
  '@modelcontextprotocol/server/dist/shimsNode.mjs': `
    export { default as process } from 'node:process';
    export const DefaultJsonSchemaValidator = undefined;`,
  // We use no summaries, default metrics or push gateway. They bring three more packages.
  'prom-client/index.js': `
    exports.Registry = require('./lib/registry');
    exports.Counter = require('./lib/counter');
    exports.Gauge = require('./lib/gauge');`,
  // We only use undici's dispatchers: no fetch, WebSocket, cache or mocks.
  'undici/index.js': `
    Object.assign(require('./lib/dispatcher/dispatcher').prototype, require('./lib/api'));
    exports.Agent = require('./lib/dispatcher/agent');
    exports.Client = require('./lib/dispatcher/client');
    exports.buildConnector = require('./lib/core/connect');`,
  // The dispatchers load this only to send a `FormData`.
  'undici/lib/web/fetch/body.js': NOTHING,
};

/** Returns the code that is bundled instead of this file, if any. */
export function replacementOf(file) {
  return Object.entries(REPLACEMENTS).find(([path]) => file.endsWith(normalize(`/node_modules/${path}`)))?.[1];
}

export function withoutUnusedCode() {
  return { name: 'without-unused-code', load: replacementOf };
}
