import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { treeTopology } from '../../../../src/api/monitoring/control-routes.js';
import type { Core } from '../../../../src/api/parts/core.js';
import { valuesOf } from '../../../../src/api/status/field.js';
import { STATUS_FIELDS, type StatusSource } from '../../../../src/api/status/status-fields.js';
import { plainWrite } from '../../../support/plain-write.js';
import { TreeBench } from '../../../support/tree-bench.js';

let world: TreeBench;

beforeEach(() => {
  world = new TreeBench({ maxChildren: 2 });
});

afterEach(() => world.stop());

const PARENT = { id: 'parent', address: 'seed.test', http_port: 8080 };

const TREE_FIELDS = [
  'role',
  'children',
  'room',
  'attachment',
  'parent',
  'parent_cut_off',
  'reattachments',
  'writes_waiting',
] as const;

function treeStatus(tree: Core['tree']): object {
  const source = { core: { tree, state: world.bench.cluster.state } } as StatusSource;
  return valuesOf(Object.fromEntries(TREE_FIELDS.map((name) => [name, STATUS_FIELDS[name]])), source);
}

describe('tree status', () => {
  it('a substrate reports its children and its room', () => {
    expect(treeStatus(world.tree)).toEqual({ role: 'substrate', children: 0, room: 2 });
    expect(treeTopology(world.tree)).toEqual({ role: 'substrate', children: [] });
    world.child('a');
    world.child('b', 'other');
    expect(treeStatus(world.tree)).toEqual({ role: 'substrate', children: 2, room: 0 });
    expect(treeTopology(world.tree)).toEqual({
      role: 'substrate',
      children: [
        { id: 'a', enclave: 'default' },
        { id: 'b', enclave: 'other' },
      ],
    });
  });

  it('a detached transient reports no parent, and its waiting writes', async () => {
    world.tree.becomeTransient();
    await world.bench.clock.run(0);
    expect(treeStatus(world.tree)).toMatchObject({ role: 'transient', attachment: 'detached', parent: null });
    expect(treeTopology(world.tree)).toEqual({ role: 'transient', parent: null, children: [] });
    void plainWrite(world.bench.cluster.calls, 'k', Buffer.from('x'), 600);
    await world.bench.clock.run(0);
    expect(treeStatus(world.tree)).toMatchObject({ writes_waiting: 1 });
  });

  it('an attached transient reports its parent, and the count, cause and duration of reattachments', async () => {
    const first = world.parentAnswers('parent');
    world.tree.becomeTransient();
    await world.bench.clock.run(2000);
    const counts = { closed: 0, silent: 0, unreadable: 0, goodbye: 0, homeward: 0, minority: 0 };
    expect(treeStatus(world.tree)).toEqual({
      role: 'transient',
      attachment: 'attached',
      parent: PARENT,
      reattachments: counts,
      writes_waiting: 0,
    });
    expect(treeTopology(world.tree)).toEqual({ role: 'transient', parent: PARENT, children: [] });
    world.parentAnswers('parent');
    const atMs = world.bench.clock.nowMs();
    first.terminate();
    await world.bench.clock.run(0);
    expect(treeStatus(world.tree)).toMatchObject({
      // Members listed by the first parent are tried before the seeds.
      parent: { ...PARENT, address: 'parent.test' },
      reattachments: {
        ...counts,
        closed: 1,
        last: { cause: 'closed', duration_ms: 0, at: new Date(atMs).toISOString() },
      },
    });
  });
});
