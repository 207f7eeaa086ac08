import module from 'node:module';

// Node.js 20 has only `register`, which runs the hooks in another thread. Newer versions deprecate it.
if (module.registerHooks) module.registerHooks(await import('./typescript-hooks.mjs'));
else module.register('./typescript-hooks.mjs', import.meta.url);
