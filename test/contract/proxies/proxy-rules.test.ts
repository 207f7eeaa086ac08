// Reads the rules in deploy/proxies, so that `npm test` notices a call without one. The deploy tests run the proxies.
import { readFileSync } from 'node:fs';
import { beforeAll, expect, test } from 'vitest';
import { type ProxyRoute, routesOf } from '../../support/proxy-routes.js';
import { startTestNode } from '../support/test-node.js';

function passesMap(config: string, target: string): boolean {
  return [...config.matchAll(/^\s*~(\S+) (?:1;|yes)$/gm)].some(([, rule = '']) => new RegExp(rule).test(target));
}

function passesAcl(config: string, target: string): boolean {
  const [path = ''] = target.split('?');
  return [...config.matchAll(/^\s*acl is_open (path|path_beg) (.+)$/gm)].some(([, kind, rules = '']) =>
    rules.split(' ').some((rule) => (kind === 'path' ? path === rule : path.startsWith(rule))),
  );
}

let routes: readonly ProxyRoute[];

beforeAll(async () => {
  const node = await startTestNode();
  routes = await routesOf(node.url).finally(() => node.stop());
});

test.each([
  ['nginx.conf', passesMap],
  ['Caddyfile', passesMap],
  ['haproxy.cfg', passesAcl],
])('deploy/proxies/%s opens every client route, and no other route', (file, passes) => {
  const config = readFileSync(`deploy/proxies/${file}`, 'utf8');
  const faults = routes
    .filter(({ path, isOpen }) => [path, `${path}?a=b`].some((target) => passes(config, target) !== isOpen))
    .map(({ method, path, isOpen }) => `${method} ${path} ${isOpen ? 'needs a rule' : 'must stay closed'}`);
  expect(faults).toEqual([]);
});
