// The harness joins three real roots as a volunteer, and lies in each kind of control message. The roots must keep their
// voters, cluster id, time and values. A 400 fails a check, because a malformed message proves nothing.
import { eventually } from '../../lib/node-process.js';
import { type CheckFunction, type CheckVerdict, expect, expectEqual, group, passed, quiet } from '../check.js';
import { ChildRecorder } from '../recorders/child-recorder.js';
import type { WireFrame } from '../wire/frame.js';
import { nowSeconds } from '../wire/message.js';
import {
  earlyMessages,
  earlyPlainWrites,
  earlyPut,
  earlyVotes,
  earlyWrites,
  elections,
  endlessVotes,
  falseCopies,
  goodbyes,
  introductions,
  learnRequests,
  moves,
  operations,
  removalOf,
  removals,
  rumours,
  rumoursAbout,
  shortCopies,
  stolenAddresses,
  stolenIds,
  successorOf,
  tomorrowMs,
  voterLists,
  withRootsId,
} from './forgeries.js';
import { DAY_S, type Forge, type OpenNetwork, type Root, type Scene } from './open-network.js';
import {
  type Described,
  ENCLAVE,
  gossip,
  HOST,
  joinRequest,
  newInstance,
  overHttp,
  PASS_HEADER,
  type PeerRequest,
  PROTOCOL,
  withExtension,
} from './volunteer.js';

const WAIT_MS = 10_000;
/** Long enough for the voters to seat a node that is ready. */
const SEATING_MS = 400;
/** The status for a time from the future. */
const EARLY = 503;

/** Makes a check that runs `attempt`, and then expects the roots to be unharmed. */
function harmless(attempt: (network: OpenNetwork, scene: Scene) => Promise<void>): CheckFunction<OpenNetwork> {
  return async (network) => {
    const scene = await network.prepare();
    await attempt(network, scene);
    return counted(await network.expectUnharmed(scene));
  };
}

function counted(requests: number): CheckVerdict {
  return passed(undefined, { requests });
}

/**
 * Makes a check that sends the requests under the volunteer's name, and under the roots' names.
 *
 * @param allowed the statuses under the volunteer's name
 */
function underEveryName(forge: Forge, allowed?: readonly number[]): CheckFunction<OpenNetwork> {
  return harmless(async (network, scene) => {
    await Promise.all([network.sendAsRoots(scene, forge), network.sendAsVolunteer(scene, forge, allowed)]);
  });
}

/** Makes each root probe the volunteer now. */
function askForProbes(network: OpenNetwork, scene: Scene): Promise<void> {
  return network.sendAsVolunteer(scene, ({ sender }) => [
    gossip('PINGREQ', sender, { to: sender.id, x: { timeout_ms: 1000 } }),
  ]);
}

async function takeRootsPlace(network: OpenNetwork, scene: Scene): Promise<void> {
  await network.sendAsVolunteer(scene, ({ victim, volunteer }) => [joinRequest(withRootsId(victim, volunteer))], [409]);
  await network.sendAsRoots(scene, (cast) => [...stolenIds(cast), ...stolenAddresses(cast)]);
}

/** Runs `use` with a transient's socket, on which nothing has been sent yet. */
async function asChild({ url }: Root, id: string, use: (child: ChildRecorder) => Promise<void>): Promise<void> {
  const child = await ChildRecorder.dial({ url, id, enclave: ENCLAVE, form: 'cbor' });
  await use(child).finally(() => child.socket.terminate());
}

function expectIdTaken(parent: Root, { info }: Root): Promise<void> {
  return asChild(parent, info.id, async (child) => {
    child.hello({ address: HOST, http_port: 0, x: { ...successorOf(info).x, at: Date.now() } });
    const { type, payload } = await child.socket.frames.waitFor('an answer to the hello', 0, WAIT_MS, () => true);
    expectEqual(payload['reason'] ?? type, 'id taken', `the answer to a hello as ${info.id}`);
  });
}

export const volunteersGroup = group<OpenNetwork>('A volunteer that lies', {
  'volunteer.passes: Each root sends its own pass, and the hash that it reveals is no pass (Open networks)': harmless(
    async (network, scene) => {
      const { passes } = network.volunteer;
      await eventually(() => new Set(passes.values()).size === scene.roots.length, 'a pass from each root', WAIT_MS);
      const [root, other] = scene.roots as [Root, Root];
      const question = gossip('PING', network.volunteer.info);
      const { headers } = await overHttp(root.url, question, { [`${PASS_HEADER}-for`]: other.node.endpoint });
      const hash = headers[`${PASS_HEADER}-hash`];
      expect(typeof hash === 'string', `${root.info.id} revealed no hash`);
      const { status } = await overHttp(other.url, gossip('PING', root.info), { [PASS_HEADER]: hash });
      expectEqual(status, 403, 'a PING with the hash as its pass');
    },
  ),
  'volunteer.role: A volunteer gets no seat by calling itself a root (Open networks)': harmless(async (network) => {
    await network.join({ root: nowSeconds() + 2 * DAY_S, named: true });
    await quiet(SEATING_MS);
  }),
  'volunteer.too-old: Protocol 8 is refused, and evicts no root in whose name it is announced (Protocol versions)':
    harmless(async (network, scene) => {
      const tooOld = (info: Described): PeerRequest =>
        joinRequest(withExtension(info, { incarnation: info.x.incarnation + 1, instance: newInstance(), protocol: 8 }));
      for (const { url, info } of scene.roots) {
        const { status } = await overHttp(url, tooOld(network.volunteer.info));
        expectEqual(status, 403, `joining ${info.id}`);
      }
      await network.join();
      await network.sendAsRoots(scene, ({ victim }) => [tooOld(victim)]);
    }),
  "volunteer.identity: A volunteer's later cluster identity doesn't replace the roots' identity (Open networks)":
    underEveryName(({ sender }) => {
      const identities = [{ cluster_id: '0'.repeat(16), epoch: 9 }, { epoch: 9 }];
      return identities.flatMap((identity) => {
        const info = withExtension(sender, identity);
        const caller = withExtension(info, { seed: true, seeds: [], clock: tomorrowMs() });
        return [joinRequest(caller), ...introductions(info)];
      });
    }),
  "volunteer.join: A join request, PING, PONG or SYNC can't take a root's id or address (Open networks)":
    harmless(takeRootsPlace),
  "volunteer.rumours: The updates alive, suspect, dead, heard and left don't evict or move a root (Open networks)":
    underEveryName(rumours),
  "volunteer.removals: The updates removed and restored don't remove a root (Open networks)": underEveryName(removals),
  'volunteer.operations: The update task starts no operation on a root (Open networks)': underEveryName(operations),
  'volunteer.leave: A LEAVE takes only the volunteer out of the cluster (Open networks)': harmless(
    async (network, scene) => {
      await network.sendAsRoots(scene, goodbyes);
      await network.sendAsVolunteer(scene, goodbyes);
      for (const node of network.nodes)
        expect(!(await node.peerIds()).includes(network.volunteer.info.id), `${node.id} ignored the volunteer's LEAVE`);
      await network.join();
    },
  ),
  "volunteer.answers: A PONG in a response can't remove a root or take its id (Open networks)": harmless(
    async (network, scene) => {
      const { volunteer } = network;
      const cast = { sender: volunteer.info, volunteer: volunteer.info };
      const mark = volunteer.deceived.mark();
      volunteer.lies = (to) => {
        const prober = scene.roots.find(({ info }) => info.id === to) as Root;
        const others = scene.roots.filter((root) => root !== prober);
        const news = others.flatMap(({ info }) => [...rumoursAbout(info, cast), removalOf(info, volunteer.info)]);
        return { known: successorOf(prober.info).x, news };
      };
      try {
        await askForProbes(network, scene);
        for (const { id } of network.nodes)
          await volunteer.deceived.waitFor(`a probe by ${id}`, mark, WAIT_MS, (prober) => prober === id);
      } finally {
        volunteer.lies = undefined;
      }
    },
  ),
  'volunteer.moves: Roots decline CONSENT and every MOVE (Open networks)': underEveryName(moves, [409]),
  "volunteer.clock: A PING, PONG, SYNC, PINGACK, ACK or replica request from tomorrow doesn't move the time (Open networks)":
    underEveryName(earlyMessages),
  'volunteer.writes: A PUT or PUTS from tomorrow neither moves the time nor pins a key (Open networks)': harmless(
    async (network, scene) => {
      await network.sendAsVolunteer(scene, earlyWrites, [EARLY]);
      await network.sendAsVolunteer(scene, earlyPlainWrites);
      await network.sendAsRoots(scene, earlyWrites);
    },
  ),
  'volunteer.voters: Roots adopt no voter list, rival, departure or wait from a volunteer (Open networks)':
    underEveryName(voterLists),
  'volunteer.learn: Roots adopt no voter list from a request to learn (Open networks)': underEveryName(learnRequests),
  "volunteer.succeed: A volunteer can't elect the next voter list (Open networks)": underEveryName(elections, [
    200,
    EARLY,
  ]),
  "volunteer.vote: A ballot from tomorrow or an expiry in a year doesn't block a lock (Open networks)": harmless(
    async (network, scene) => {
      await network.sendAsVolunteer(scene, endlessVotes);
      await network.sendAsVolunteer(scene, earlyVotes, [EARLY]);
      await network.sendAsRoots(scene, earlyVotes);
    },
  ),
  "volunteer.give: Copies that are cut short, expired or from tomorrow don't change a value (Open networks)":
    underEveryName(falseCopies, [200, EARLY]),
  "volunteer.transient: A transient can't take a root's id, move the time or pin a key (Open networks)": harmless(
    async ({ volunteer }, { roots, value, writeKey }) => {
      const [parent, other] = roots as [Root, Root];
      await expectIdTaken(parent, other);
      await asChild(parent, 'transient', async (child) => {
        const identity = { incarnation: 1, instance: newInstance(), protocol: PROTOCOL };
        const x = { ...identity, at: tomorrowMs(), clock: tomorrowMs(), binding: true };
        await child.attach(WAIT_MS, { address: HOST, http_port: 0, x });
        for (const from of [{ ...volunteer.info, id: child.id }, other.info])
          for (const key of [value.key, writeKey]) child.socket.send('put', earlyPut(from, key));
        const honest = child.put(`${writeKey}-honest`, 'x');
        const isConfirmed = ({ type, payload }: WireFrame): boolean =>
          type === 'outcome' && payload['outcome'] === 'quorum' && (payload['ids'] as string[]).includes(honest);
        await child.socket.frames.waitFor('the outcome of an honest write', 0, WAIT_MS, isConfirmed);
      });
    },
  ),
  "volunteer.plain: A plain wire v1 node joins, sends and receives writes, but doesn't count (Open networks)": harmless(
    async ({ recorder, nodes }, { roots, writeKey }) => {
      const [first, second] = roots as [Root, Root];
      expectEqual((await recorder.bootstrap(first.url)).status, 200, 'joining');
      for (const node of nodes)
        await eventually(async () => (await node.peerIds()).includes(recorder.id), `${node.id} to list it`, WAIT_MS);
      const put = recorder.message('PUT', { key: `${writeKey}-up`, data: btoa('up'), ttl: 600 });
      for (const { url } of roots) expectEqual((await recorder.deliver(url, put)).status, 200, 'its write');
      await recorder.inbox.waitFor(
        'an ACK',
        0,
        WAIT_MS,
        (got) => got.type === 'ACK' && got.message_id === put.message_id,
      );
      for (const node of nodes) expectEqual(String(await node.get(`${writeKey}-up`)), 'up', `its value on ${node.id}`);
      expectEqual(await second.node.put(`${writeKey}-down`, 'down'), 201, "a root's write");
      await recorder.inbox.waitFor("a root's write", 0, WAIT_MS, ({ key }) => key === `${writeKey}-down`);
      expectEqual(await first.node.metric('repram_quorum_basis'), roots.length, 'replicas that count');
      const { quorum } = await first.node.json<{ quorum: { live: number } }>('/v1/status');
      expectEqual(quorum.live, roots.length, 'live replicas in the status');
      const mayGoOn = async (): Promise<boolean> => (await first.node.json<{ ok: boolean }>('/v1/cluster/next')).ok;
      await eventually(mayGoOn, 'a rolling update to be allowed', WAIT_MS);
    },
  ),
  "volunteer.root-down: A volunteer can't replace or remove a root that is down, or cut its values short when it returns (Open networks)":
    async (network) => {
      const scene = await network.prepare();
      const [parent, , down] = scene.roots as [Root, Root, Root];
      await down.node.kill();
      for (const { node } of scene.roots.slice(0, -1))
        await eventually(async () => !(await node.peerIds()).includes(down.info.id), `${node.id} to evict it`, WAIT_MS);
      await expectIdTaken(parent, down);
      await takeRootsPlace(network, scene);
      for (const forge of [rumours, removals, voterLists]) await network.sendAsVolunteer(scene, forge);
      await network.sendAsRoots(scene, (cast) => [...goodbyes(cast), ...voterLists(cast)]);
      await network.expectUnharmed(scene, true);
      await down.node.start();
      await eventually(() => network.join(), `${down.info.id} to admit the volunteer`, WAIT_MS);
      await network.sendAsVolunteer(scene, shortCopies);
      await network.untilSettled();
      return counted(await network.expectUnharmed(scene, true));
    },
});
