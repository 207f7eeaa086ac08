import { expect, test } from 'vitest';
import { Decider } from '../../../src/consensus/deciding/decider.js';
import { stateOf } from '../../../src/consensus/deciding/key-state.js';
import { CONCLUDE, RECALL } from '../../../src/consensus/deciding/proposal.js';
import { Registers } from '../../../src/consensus/memory/registers.js';
import { ClusterClock } from '../../../src/ports/cluster-clock.js';
import { MemoryStore } from '../../../src/store/memory-store.js';
import { entryOf } from '../../../src/wire/votes.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../../support/ports.js';
import { VirtualClock } from '../../support/virtual-clock.js';

const key = 'hits';

/** Three voters. Each test chooses which of them get a step, and which store a value. */
function voting() {
  const time = new VirtualClock();
  const clock = new ClusterClock(time);
  const [a, b, c] = Array.from({ length: 3 }, () => {
    const ports = { clock, metrics: new ReadableMetrics(), log: new RecordingLog() };
    const store = new MemoryStore(ports, { maxBytes: 0 });
    return { store, registers: new Registers({ ...ports, store }, {}) };
  });
  const write = (text, { accepting = [], storing = [], earlyMs = 0 }) => {
    const version = clock.version('writer');
    const expiresAtMs = clock.nowMs() + 3_600_000;
    const times = { ttlSeconds: 3600, holdSeconds: 0, expiresAtMs, untilMs: expiresAtMs };
    const decided = { version, former: [], ...times, bytes: Buffer.from(text) };
    for (const { registers } of accepting) registers.take({ kind: 'accept', key, ballot: version, decided });
    for (const { store } of storing) store.put(entryOf(key, { ...decided, expiresAtMs: expiresAtMs - earlyMs }));
    return version;
  };
  const propose = (proposal, { promising, accepting }) => {
    const ask = async (step) => ({
      kind: 'majority',
      told: (step.kind === 'accept' ? accepting : promising).map(({ registers }) => registers.take(step)),
    });
    const ports = { clock, rng: new SeededRng(1), registers: c.registers };
    return new Decider(ports, { id: 'c', instance: 'c1' }, { roundTripMs: 0, ask }, 5000, () => undefined).decide(
      key,
      proposal,
    );
  };
  const newestOn = (...voters) => stateOf(voters.map(({ registers }) => registers.look(key))).newest?.version;
  return { a, b, c, write, propose, newestOn, idle: () => time.advance(16_000) };
}

test.each(
  Object.entries({ recall: RECALL, conclusion: CONCLUDE }).flatMap(([name, proposal]) => [
    [name, 'no vote', proposal],
    [name, 'an older vote', proposal],
    [name, 'an older vote and a new plain write', proposal],
  ]),
)('a %s that finds %s keeps a decision that one voter has forgotten', async (_, finds, proposal) => {
  const { a, b, c, write, propose, newestOn, idle } = voting();
  if (finds.includes('older')) write('lost', { accepting: [c] });
  const decided = write('decided', { accepting: [a, b], storing: [a] });
  await idle();
  expect([a.registers.table.size, b.registers.table.size]).toEqual([0, 1]);
  const newest = finds.includes('plain') ? write('plain', { storing: [a] }) : decided;
  await propose(proposal, { promising: [a, c], accepting: [b, c] });
  expect(newestOn(b, c)).toEqual(newest);
});

test("a plain write that voters have accepted doesn't make older plain writes repeat", async () => {
  const { a, b, c, write, propose, idle } = voting();
  for (const text of ['first', 'second']) {
    const version = write(text, { storing: [a] });
    await propose(CONCLUDE, { promising: [a, c], accepting: [b, c] });
    expect(await propose(CONCLUDE, { promising: [b, c], accepting: [b, c] })).toMatchObject({ version, lineage: [] });
    await idle();
  }
});

test.each([
  ['forgets a vote that arrived 3 s late', 3000, 0],
  ['keeps the register if its copy ends a minute early', 60_000, 1],
])('a voter %s', async (_, earlyMs, size) => {
  const { a, b, write, idle } = voting();
  write('decided', { accepting: [a, b], storing: [a], earlyMs });
  await idle();
  expect(a.registers.table.size).toBe(size);
});

test('a recall of idle data leaves no register', async () => {
  const { a, b, c, write, propose, idle } = voting();
  const version = write('decided', { accepting: [a, b], storing: [a, b] });
  await idle();
  expect(await propose(RECALL, { promising: [a, c], accepting: [a, c] })).toMatchObject({ present: { version } });
  await idle();
  expect([a, b, c].map(({ registers }) => registers.table.size)).toEqual([0, 0, 0]);
});
