// Checks deploy/kubernetes and the advice in docs/operate/deployment.md against a real API server, controllers and
// scheduler.
// No container runs: this script stands in for the kubelets. Run it with .ci/kubernetes, which installs the programs.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ControlPlane, retry } from './lib/control-plane.mjs';
import { ROOT } from './lib/prepare.mjs';

/** @typedef {Record<string, any>} Pod a pod, as kubectl prints it */

const MANIFESTS = join(ROOT, 'deploy', 'kubernetes');
const MACHINES = ['m1', 'm2', 'm3'];
const MAX_PODS = 6;
/** A pod with this variable never becomes ready. */
const WRONG_OPTION = 'REPRAM_WRONG';

const plane = new ControlPlane();
const kubectl = plane.kubectl.bind(plane);

/** @param {object} resource */
const create = (resource) => kubectl('create --filename -', JSON.stringify({ apiVersion: 'v1', ...resource }));

/** @param {string} name */
async function addMachine(name) {
  const capacity = { cpu: '4', memory: '16Gi', pods: '50' };
  await create({
    kind: 'Node',
    metadata: { name, labels: { 'kubernetes.io/hostname': name } },
    status: { capacity, conditions: [{ type: 'Ready', status: 'True' }] },
  });
  await waitForTaints(name, '');
}

/**
 * @param {string} machine
 * @param {string} keys
 */
function waitForTaints(machine, keys) {
  return retry(async () => assert.equal(await kubectl(`get node ${machine} -o jsonpath={.spec.taints[*].key}`), keys));
}

/** Like network storage, these volumes can follow a pod to any machine. */
async function addVolumes() {
  for (let i = 0; i < MAX_PODS; i++) {
    await create({
      kind: 'PersistentVolume',
      metadata: { name: `volume-${i}` },
      spec: { capacity: { storage: '1Gi' }, accessModes: ['ReadWriteOnce'], hostPath: { path: '/never-mounted' } },
    });
  }
}

/** @param {Pod} pod */
function stateOf({ metadata, spec, status }) {
  const conditions = status?.conditions ?? [];
  if (metadata?.deletionTimestamp) return 'stopping';
  if (!spec?.nodeName)
    return conditions.some(({ message }) => message?.includes('topology spread')) ? 'pending' : 'new';
  if (status?.phase !== 'Running') return 'starting';
  return conditions.some((one) => one.type === 'Ready' && one.status === 'True') ? 'ready' : 'failing';
}

/** @param {Pod} pod */
async function actAsKubelet(pod) {
  const name = pod.metadata?.name;
  if (stateOf(pod) === 'stopping') await kubectl(`delete pod ${name} --force --wait=false`);
  if (stateOf(pod) !== 'starting') return;
  const fails = pod.spec?.containers[0]?.env?.some((variable) => variable.name === WRONG_OPTION);
  const status = { phase: 'Running', conditions: [{ type: 'Ready', status: fails ? 'False' : 'True' }] };
  await kubectl(`patch pod ${name} --subresource status --patch ${JSON.stringify({ status })}`);
}

/**
 * Starts and stops pods until they have the expected states, in any order.
 * @param {Partial<Record<ReturnType<typeof stateOf>, number>>} counts
 */
function waitForPods(counts) {
  const expected = Object.entries(counts).flatMap(([state, count]) => Array(count).fill(state));
  return retry(async () => {
    /** @type {Pod[]} */
    const pods = JSON.parse(await kubectl('get pods -o json')).items;
    for (const pod of pods) await actAsKubelet(pod);
    const states = pods.map(stateOf).sort();
    const conditions = JSON.stringify(pods.map(({ status }) => status?.conditions));
    assert.deepEqual(states, expected.sort(), `the pods are ${states}, not ${expected}: ${conditions}`);
    return pods;
  });
}

/** @param {Pod[]} pods */
const machinesOf = (pods) => pods.map(({ spec }) => spec?.nodeName).sort();

/** @param {string} machine */
async function drain(machine) {
  // A real pod needs seconds to stop, so the machine is tainted before the scheduler places the next pod.
  await kubectl(`cordon ${machine}`);
  await waitForTaints(machine, 'node.kubernetes.io/unschedulable');
  await kubectl(`drain ${machine}`);
}

/** @param {string} machine */
async function uncordon(machine) {
  await kubectl(`uncordon ${machine}`);
  await waitForTaints(machine, '');
}

/** @param {(text: string) => string} edit */
function apply(edit = (text) => text) {
  const files = readdirSync(MANIFESTS).map((name) => readFileSync(join(MANIFESTS, name), 'utf8'));
  return kubectl('apply --warnings-as-errors --filename -', edit(files.join('---\n')));
}

await plane.start();
for (const name of MACHINES) await addMachine(name);
await addVolumes();

console.log('three pods start on three machines');
await apply();
assert.deepEqual(machinesOf(await waitForPods({ ready: 3 })), MACHINES);

console.log('the pod of a drained machine waits for that machine, and blocks the next drain');
await Promise.all([drain('m1'), waitForPods({ ready: 2, pending: 1 })]);
await assert.rejects(kubectl('drain m2 --dry-run=server --timeout 4s'), /disruption budget/);
await uncordon('m1');
assert.deepEqual(machinesOf(await waitForPods({ ready: 3 })), MACHINES);

console.log('a rollout stops at the first failing pod, and `rollout undo` replaces that pod');
await kubectl(`set env statefulset/repram ${WRONG_OPTION}=1`);
assert.deepEqual((await waitForPods({ ready: 2, failing: 1 })).map(stateOf), ['ready', 'ready', 'failing']);
await kubectl('rollout undo statefulset/repram');
assert.deepEqual(machinesOf(await waitForPods({ ready: 3 })), MACHINES);

console.log('draining a machine with two pods needs a fourth machine');
await kubectl(`scale statefulset/repram --replicas ${MAX_PODS}`);
await waitForPods({ ready: MAX_PODS });
const draining = drain('m1');
assert(machinesOf(await waitForPods({ ready: MAX_PODS - 1, pending: 1 })).includes('m1'));
await addMachine('m4');
await retry(async () => {
  assert.deepEqual(machinesOf(await waitForPods({ ready: MAX_PODS })), ['m2', 'm2', 'm3', 'm3', 'm4', 'm4']);
});
await draining;

console.log('a single machine runs all three pods only without minDomains');
await kubectl('scale statefulset/repram --replicas 0');
await waitForPods({});
await kubectl('delete node m1 m2 m3');
await apply();
await waitForPods({ ready: 1, pending: 2 });
await apply((text) => text.replace(/^ *minDomains:.*\n/m, ''));
await waitForPods({ ready: 3 });

console.log('passed');
process.exit(0);
