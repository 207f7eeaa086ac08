import { eventually } from '../../lib/node-process.js';
import { type CheckFunction, expect, expectEqual, group, passed, quiet, show } from '../check.js';
import type { ParentRecorder } from '../recorders/parent-recorder.js';
import { isPutOf, Recorder } from '../recorders/recorder.js';
import { SOPHOLETH } from '../wire/dialect.js';
import { type Arena, checkOfSopholethSpeakers } from './arena.js';
import {
  type Attached,
  type AttachedProbe,
  type BenchSettings,
  QUIET_MS,
  SECRET,
  type TransientBench,
  whenAttached,
} from './transient-bench.js';

/** Opens a member, a transient that is a peer too, and a member of another enclave. */
async function openOthers(bench: TransientBench): Promise<readonly ParentRecorder[]> {
  return [
    await bench.parent('laptop', { isTransient: true }),
    await bench.parent('member'),
    await bench.parent('foreigner', { enclave: 'elsewhere' }),
  ];
}

/** Makes a check that runs against a transient which is attached to a fake Sopholeth cluster. */
function attachedCheck(probe: AttachedProbe, settings: BenchSettings = {}): CheckFunction<Arena> {
  return checkOfSopholethSpeakers((arena, kind) =>
    whenAttached(arena, kind, { dialect: SOPHOLETH, others: openOthers, ...settings }, probe),
  );
}

function replicasOf({ parent, others }: Attached): readonly ParentRecorder[] {
  return [parent, ...others].filter(({ info }) => info.enclave === parent.info.enclave);
}

/** Writes through the node, and asserts that the write is confirmed and reaches each of `replicas`. */
async function expectReplicated(
  { arena, bench, node }: Attached,
  name: string,
  replicas: readonly ParentRecorder[],
): Promise<string> {
  const key = arena.key(`posted-${name}`);
  expectEqual((await node.write(key, name)).status, 201, `status of the write ${show(name)}`);
  for (const { id, writes } of replicas) {
    const write = await writes.waitFor(`the confirmed write at ${id}`, 0, bench.attachMs, isPutOf(key));
    expectEqual(write.data, Buffer.from(name).toString('base64'), `data at ${id}`);
  }
  return key;
}

export const sopholethClusterGroup = group<Arena>(
  'Joining a Sopholeth cluster',
  {
    "transient.posts: A client write returns 201 and reaches every peer of the parent's enclave over HTTP, and the parent's writes reach the node (Sopholeth: children)":
      attachedCheck(async (attached) => {
        const { arena, node, parent, others, visit } = attached;
        const replicas = replicasOf(attached);
        const key = await expectReplicated(attached, 'plain', replicas);
        const down = arena.key('posted-down');
        visit.socket.send('put', parent.message('PUT', { key: down, data: 'eA==', ttl: 600 }));
        await arena.untilReadable([node], down, 'x');
        await quiet(QUIET_MS);
        const strayed = others.filter((other) => !replicas.includes(other) && other.holds(key));
        expectEqual(strayed.length, 0, 'copies in another enclave');
      }),
    'transient.posts-signed: With a secret, those writes have an X-Gossip-Signature (Sopholeth: X-Gossip-Signature)':
      attachedCheck(
        async (attached) => {
          await expectReplicated(attached, 'signed', replicasOf(attached));
        },
        { form: 'go', secret: SECRET },
      ),
    'transient.posts-unstored: A write that no member stores is not confirmed, although full members answer a resend with 200, and a key with a slash is not sent (Sopholeth: children)':
      attachedCheck(async (attached) => {
        const { arena, node } = attached;
        const replicas = replicasOf(attached);
        const full = arena.key('posted-full');
        const slash = arena.key('posted/slash');
        for (const { peer } of replicas) peer.conduct.status = ({ key }) => (key === full ? 500 : 200);
        const [fullStatus, slashStatus] = await Promise.all([node.put(full, 'x'), node.put(slash, 'x')]);
        expect(fullStatus !== 201, 'a write that every member refused with 500 returned 201');
        expect(slashStatus !== 201, 'a write of a key with a slash returned 201');
        for (const { id, peer } of replicas)
          expectEqual(peer.inbox.since(0, isPutOf(slash)).length, 0, `such keys at ${id}`);
        await expectReplicated(attached, 'afterwards', replicas);
      }),
    'transient.posts-cut: If the parent dies, the node dials no peer that says inbound "false", and its writes reach the survivors (Sopholeth: inbound)':
      attachedCheck(async (attached) => {
        const { bench, parent, others } = attached;
        const members = others.filter(({ info }) => info.inbound === 'true');
        await expectReplicated(attached, 'before the cut', replicasOf(attached));
        // The first round of dials fails, so the node has a reason to try every candidate.
        for (const { conduct } of members) conduct.answer = 'goodbye';
        await parent.close();
        await eventually(() => members.every(({ dials }) => dials > 0), 'a dial to each member', bench.attachMs);
        await quiet(QUIET_MS);
        const dialled = others.filter((other) => !members.includes(other) && other.dials > 0);
        expectEqual(dialled.length, 0, 'dialled peers that accept no children');
        const survivors = replicasOf(attached).filter((replica) => replica !== parent);
        const next = survivors.find((survivor) => members.includes(survivor));
        expect(next !== undefined, 'no member is left');
        const refusals = next.visits.length;
        next.conduct.answer = 'welcome';
        await next.visit(refusals, bench.attachMs);
        await expectReplicated(attached, 'after the cut', survivors);
      }),
    'cluster.ipv6: A member that announces an IPv6 address describes itself in a way that Sopholeth accepts (Sopholeth: http_origin)':
      checkOfSopholethSpeakers(async (arena, kind) => {
        const prefix = `wc-${arena.run}-ipv6`;
        const seed = await Recorder.open({ id: prefix, enclave: 'default', address: '127.0.0.1', dialect: SOPHOLETH });
        // The node only announces that address, so this machine needn't have IPv6.
        const cluster = arena.newCluster({ prefix, environment: { REPRAM_ADDRESS: '::1', REPRAM_INBOUND: 'true' } });
        try {
          await cluster.add(kind, { peers: [`${seed.info.address}:${seed.info.http_port}`] });
          await eventually(() => seed.requests.some(({ path }) => path === '/v1/bootstrap'), 'the join request');
          await quiet(QUIET_MS);
          expectEqual(
            seed.requests.find(({ refusal }) => refusal?.status === 400)?.refusal?.text,
            undefined,
            'refusal',
          );
          return passed();
        } finally {
          await Promise.all(cluster.nodes.map((node) => node.kill()));
          await seed.close();
        }
      }),
  },
  { apart: true },
);
