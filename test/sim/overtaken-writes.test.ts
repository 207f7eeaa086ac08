import { expect, test } from 'vitest';
import { IF_ABSENT } from '../../src/wire/conditional-change.js';
import { Site } from './world/site.js';

test.each([
  { via: 'member', size: 5, left: 2 },
  { via: 'child', size: 5, left: 2 },
  { via: 'child', size: 3, left: 1 },
])(
  'a write on a $via is repeated if the voters that missed it stop, leaving $left of $size',
  async ({ via, size, left }) => {
    const site = new Site();
    const { world } = site;
    const nodes = Array.from({ length: size }, (_, at) => site.start(`n${at + 1}`, at + 1, { seeds: [1] }));
    await site.run(6);
    const child = site.start('child', 20, { seeds: [1], config: { inbound: 'false' } });
    await site.run(20);
    const staying = nodes.slice(0, left);
    const going = nodes.slice(left);
    for (const node of going) {
      const answer = node.answer.bind(node);
      node.answer = (request) => (Buffer.from(request.body).includes('key#1') ? undefined : answer(request));
    }
    const put = world.clients.put(via === 'child' ? child : nodes[0], 'key', 60);
    await world.run(20);

    for (const from of going)
      for (const to of staying) world.network.setLink(from.machine, to.machine, { path: 'refused' });
    const value = { bytes: Buffer.from('lock'), ttlSeconds: 50 };
    const created = await site.result(going[0].change({ key: 'key', condition: IF_ABSENT, value }));
    site.heal();
    for (const node of going) await site.stop(node);
    await site.run(7);
    expect([created.kind, put.status]).toEqual(['written', 201]);
    expect(Buffer.from(nodes[0].get('key').bytes).toString()).toContain('key#1');
  },
);
