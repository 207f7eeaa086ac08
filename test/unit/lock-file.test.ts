import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';

// Rolldown asks for Node.js 20.19 or 22.12, but also runs on the earlier versions that we support. There, npm would
// skip its optional native package, and the build would fail. So delete these `engines` after you update Rolldown.
test("the lock file has no `engines` for Rolldown's native packages", () => {
  const { packages } = JSON.parse(readFileSync('package-lock.json', 'utf8'));
  const bindings = Object.keys(packages).filter((path) => path.includes('@rolldown/binding-'));
  expect(bindings).not.toEqual([]);
  expect(bindings.filter((path) => 'engines' in packages[path])).toEqual([]);
});
