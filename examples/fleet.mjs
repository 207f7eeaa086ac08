// Five devices keep a roster, elect a leader, answer commands and update two at a time, while the leader and one node
// are killed. The example starts its own three nodes, and checks its own results. See docs/use/fleet.md.
import assert from 'node:assert/strict';
import { on, once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'repram-node/client';
import { start, startCluster } from './local-cluster.mjs';

const DEVICES = ['a', 'b', 'c', 'd', 'e'].map((letter) => `device-${letter}`);
const SLOTS = ['fleet/slots/1', 'fleet/slots/2'];
const ONLINE = 'fleet/online/';
const LEADER = 'fleet/leader';
// How long a dead device stays on the roster, and keeps its locks and its command.
const ttl = '10s';

const [self, ...givenUrls] = process.argv.slice(2);
const cluster = self ? undefined : await startCluster();
const urls = cluster?.addresses.map((address) => `http://${address}`) ?? givenUrls;
// The devices don't inherit REPRAM_VALUE_SECRET, so they couldn't read encrypted commands.
const repram = connect(urls, { secret: false });

const inbox = (name) => repram.queue(`fleet.${name}`, { lease: ttl, ttl: '10m', resultTtl: '10m' });
const roster = async () => (await repram.keys(ONLINE)).map((key) => key.slice(ONLINE.length));
const leader = async () => (await repram.getJson(LEADER))?.value;

// A device

let version = 1;

async function runDevice() {
  await repram.keep(ONLINE + self, () => ({ version }), { ttl });
  await Promise.all([lead(), inbox(self).work(obey)]);
}

async function lead() {
  for (;;) {
    const { signal } = await repram.claim(LEADER, { ttl, value: self });
    // Start the leader's work here, and pass it the signal.
    await report('leading', true);
    if (!signal.aborted) await once(signal, 'abort');
    await report('leading', false);
  }
}

/** Runs a command and returns its answer. A command may run twice, so repeating it must be harmless. */
async function obey(task) {
  const { install = version } = task.json();
  if (install > version) await update(install, task.signal);
  return { version, leader: await leader() };
}

async function update(target, signal) {
  const slot = await takeSlot(signal);
  try {
    await report('updating', true);
    await sleep(700, undefined, { signal: AbortSignal.any([signal, slot.signal]) }); // A device would install here.
    version = target;
  } finally {
    await report('updating', false);
    await slot.release();
  }
}

/** Each slot is a lock. Unlike a counter, a lock frees itself if its holder dies. */
async function takeSlot(signal) {
  for (;;) {
    for (const key of SLOTS) {
      const slot = await repram.claim(key, { ttl, value: self, wait: 0.5, signal });
      if (slot) return slot;
    }
  }
}

/** Only for the checks. Waits for a reply, so that the reports of different devices arrive in their true order. */
async function report(activity, isActive) {
  process.send({ activity, isActive });
  for await (const [reply] of on(process, 'message')) if (reply === activity) return;
}

// An operator

/**
 * Sends a command to one device, and returns its answer. Returns undefined if the command fails, or if the device is
 * offline. An offline device gets the command when it returns. With an `id`, a repeat isn't queued beside the original.
 */
async function ask(name, command, options) {
  const { id } = await inbox(name).add(command, options);
  do {
    const ended = await inbox(name).wait(id, { for: '1s' });
    if (ended) return ended.result?.json();
  } while (await repram.exists(ONLINE + name));
}

/** Returns the answers of all devices on the roster, by name. */
async function askAll(command, options) {
  const answers = (await roster()).map(async (name) => [name, await ask(name, command, options)]);
  return Object.fromEntries(await Promise.all(answers));
}

/** Calls `read` after each change in the fleet, until it returns a truthy value. */
async function until(read) {
  for await (const _ of repram.watch('fleet/', { existing: true })) {
    const value = await read();
    if (value) return value;
  }
}

// The demonstration and its checks

const active = { leading: new Set(), updating: new Set() };
let mostUpdating = 0;
let victim;

function startDevice(name) {
  const device = start(import.meta.url, [name, ...urls]);
  device.on('exit', () => assert(device.killed, `${name} crashed`));
  device.on('message', async ({ activity, isActive }) => {
    if (device.killed) return;
    active[activity][isActive ? 'add' : 'delete'](name);
    assert(active.leading.size <= 1, `two leaders: ${[...active.leading]}`);
    assert(active.updating.size <= SLOTS.length, `too many updates at once: ${[...active.updating]}`);
    mostUpdating = Math.max(mostUpdating, active.updating.size);
    // Hold up the first update until all slots are in use, so that every run reaches the limit.
    while (activity === 'updating' && mostUpdating < SLOTS.length) await sleep(50);
    if (name !== victim || activity !== 'updating') return device.send(activity);
    victim = undefined;
    for (const child of [device, cluster.nodes[0]]) child.kill('SIGKILL');
    for (const names of Object.values(active)) names.delete(name);
    console.log(`killed ${name} in the middle of its update, and the first node on everyone's list`);
  });
}

async function demonstrate() {
  setTimeout(() => assert.fail('the fleet is stuck'), 180_000);
  for (const name of DEVICES) startDevice(name);
  await until(async () => (await roster()).length === DEVICES.length);
  const first = await until(leader);
  console.log(`online: ${DEVICES.join(', ')}; leader: ${first}`);

  // A stalled device may drop off the roster for a moment, so each step repeats until it has all its answers.
  const answer = await until(() => ask('device-c', {}));
  assert.equal(answer.version, 1);
  console.log('device-c answers:', answer);

  victim = first;
  const survivors = DEVICES.filter((name) => name !== first);
  await until(async () => {
    const answers = await askAll({ install: 2 }, { id: 'install-2' });
    for (const [name, answer] of Object.entries(answers)) console.log(`${name} answers:`, answer ?? 'nothing');
    return !victim && survivors.every((name) => answers[name]?.version === 2);
  });

  const second = await until(async () => {
    const next = await leader();
    if (!survivors.includes(next)) return false;
    const answers = await askAll({});
    return !(first in answers) && survivors.every((name) => answers[name]?.leader === next) && next;
  });
  console.log(`online: ${survivors.join(', ')}; all see the new leader: ${second}`);

  startDevice(first);
  const { result } = await inbox(first).wait('install-2');
  assert.equal(result?.json().version, 2);
  console.log(`${first} restarted, found its command, and installed version 2`);

  await until(async () => (await repram.keys('fleet/slots/')).length === 0);
  console.log(`all slots are free; at most ${mostUpdating} devices updated at once`);
  process.exit();
}

if (self) {
  process.on('disconnect', () => process.exit());
  await runDevice();
} else {
  await demonstrate();
}
