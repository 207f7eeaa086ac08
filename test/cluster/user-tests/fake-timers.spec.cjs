// A test as a user would write it. `test-runners.test.ts` runs it under Jest and under Vitest.
const runner = globalThis.vi ?? jest;
runner.useFakeTimers();

const { connect } = require('repram-node/client');

test('counts visits under fake timers', async () => {
  const repram = connect(process.env.REPRAM_URL);
  const key = `visits/${process.pid}`;
  await repram.claim(`${key}/lock`);
  for (let i = 0; i < 50; i++) await repram.update(key, (entry) => (entry?.json() ?? 0) + 1);
  expect(await Promise.all([repram.getJson(key), repram.exists(`${key}/lock`)])).toEqual([50, true]);
  await repram.close();
}, 60_000);

test('embeds a node under fake timers', async () => {
  const node = await require('repram-node').startTestNode();
  const { client } = node;
  await client.put('note', new Uint8Array([120]));
  const changes = client.watch('note', { existing: true });
  expect((await changes.next()).value.key).toBe('note');
  runner.advanceTimersByTime(1000);
  runner.setSystemTime(Date.now() + 86_400_000);
  expect(await client.claim('lock')).toBeDefined();
  for (let i = 0; i < 10; i++) await Promise.all([1, 2, 3].map(() => client.increment('count')));
  const jobs = client.queue('jobs');
  await Promise.all([new Promise((done) => jobs.work(done)), jobs.add('first')]);
  await Promise.all([client.wait('late'), client.put('late', 'x')]);
  expect(await client.exists('note')).toBe(true);
  await node.stop();
}, 20_000);
