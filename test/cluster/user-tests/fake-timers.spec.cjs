// A test as a user would write it. `client-in-programs.test.ts` runs it under Jest and under Vitest.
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
