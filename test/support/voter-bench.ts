import type { ClaimsFile, ClaimsRecord } from '../../src/consensus/memory/claims-record.js';
import type { JournalWrite } from '../../src/consensus/memory/saved-keys.js';
import type { Member } from '../../src/gossip/peers/member.js';
import { Peers } from '../../src/gossip/peers/peers.js';
import type { Self } from '../../src/gossip/peers/self.js';
import { ClusterClock } from '../../src/ports/cluster-clock.js';
import type { NodeExtension, NodeInfo } from '../../src/wire/message.js';
import type { Era, Voter, VoterList } from '../../src/wire/voter-list.js';
import { infoOf, SELF } from './cluster-bench.js';
import { meet } from './formation.js';
import { ReadableMetrics, RecordingLog, SeededRng } from './ports.js';
import { ScriptedTransport } from './scripted-transport.js';
import { VirtualClock } from './virtual-clock.js';

export const ERA: Era = { losses: 0, sinceMs: 1000, by: 'aaaa' };

/** Describes node `id` as a process of this release. Its instance is the id followed by the incarnation. */
export function currentInfoOf(id: string, parts: Partial<NodeExtension> = {}): NodeInfo {
  const { incarnation = 1 } = parts;
  return infoOf(id, { extension: { incarnation, instance: `${id}${incarnation}`, ...parts } });
}

/** The process that `currentInfoOf` describes, or `SELF` for the id `self`. */
export function voterNamed(id: string): Voter {
  const process =
    id === SELF.id ? { instance: SELF.instance, incarnation: 1000 } : { instance: `${id}1`, incarnation: 1 };
  return { id, ...process, address: `${id}.test:8080` };
}

/** @param ids the voters' ids, separated by spaces */
export function listOf(ids: string, parts: Partial<VoterList> = {}): VoterList {
  return { era: ERA, number: 1, voters: ids.split(' ').map(voterNamed), former: [], longestSeconds: 60, ...parts };
}

/** A real member table and voter table. Nothing runs in the background, so only the test changes them. */
export class VoterBench {
  readonly time: VirtualClock = new VirtualClock();
  readonly ports: {
    readonly clock: ClusterClock;
    readonly transport: ScriptedTransport;
    readonly metrics: ReadableMetrics;
    readonly log: RecordingLog;
    readonly rng: SeededRng;
  };
  readonly peers: Peers;

  constructor(self: Partial<Self> = {}) {
    const clock = new ClusterClock(this.time);
    const transport = new ScriptedTransport(this.time);
    this.ports = { clock, transport, metrics: new ReadableMetrics(), log: new RecordingLog(), rng: new SeededRng(7) };
    this.peers = new Peers(this.ports, { ...SELF, incarnation: 1000, conflicts: new Map(), ...self });
  }

  /** Makes each node a verified member that runs this release. The ids are separated by spaces. */
  meet(ids: string): Promise<void> {
    return meet(this.peers.members, ...ids.split(' ').map((id) => currentInfoOf(id)));
  }

  /** Throws if the member is unknown. */
  member(id: string): Member {
    const member = this.peers.members.get(id);
    if (member === undefined) throw new Error(`no member ${id}`);
    return member;
  }
}

/** An in-memory `claims.json` and `claims.keys`. */
export class FakeClaimsFile implements ClaimsFile {
  readonly former: ClaimsRecord | undefined;
  readonly formerKeys: ReadonlyMap<number, number> | undefined;
  /** The journal on disk. */
  keys: Map<number, number> = new Map();
  /** The records that reached the disk, oldest first. */
  readonly saved: ClaimsRecord[] = [];
  /** While this is set, writes fail with this reason. */
  fault: string | undefined;
  #held: Promise<void> | undefined;

  constructor(former?: ClaimsRecord, formerKeys?: ReadonlyMap<number, number>) {
    this.former = former;
    this.formerKeys = formerKeys;
  }

  writeKeys({ keys, isWhole }: JournalWrite): Promise<string | undefined> {
    if (this.fault === undefined) this.keys = new Map([...(isWhole ? [] : this.keys), ...keys]);
    return Promise.resolve(this.fault);
  }

  /** Keeps writes from finishing until the returned function is called. */
  hold(): () => void {
    let release = (): void => undefined;
    this.#held = new Promise((resolve) => {
      release = resolve;
    });
    return release;
  }

  async write(record: ClaimsRecord): Promise<string | undefined> {
    await this.#held;
    if (this.fault === undefined) this.saved.push(record);
    return this.fault;
  }
}
