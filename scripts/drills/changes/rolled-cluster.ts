import { setTimeout as delay } from 'node:timers/promises';
import { createAgent, fetchOver } from '../../../src/node/client/http.js';
import { CLI } from '../../lib/node-process.js';
import { DrillNode, endpoints, msUntil, type Place } from '../nodes.js';
import type { Variables, VariablesOf } from './changes.js';
import type { Stage } from './stage.js';

const START_MS = 60_000;
/** Before a node is stopped, clients are sent elsewhere, and what they have begun comes to its end. */
const TURN_AWAY_MS = 200;

const LOOK_EVERY_MS = 100;

/** How long an operator waits until a node is ready. */
interface Patience {
  readonly timeoutMs: number;
  /** A word of the node after which there is no need to wait. */
  readonly enough?: RegExp | undefined;
  /** Whether it also has to say that the next node may be stopped. */
  readonly asksNext?: boolean | undefined;
}

/** Certificates of drills are signed by nobody that this process knows. */
const ask = fetchOver(() => createAgent({ rejectUnauthorized: false }));

/** A cluster whose nodes are started again with other options, one after the other, as an operator does it. */
export class RolledCluster {
  /** The program for nodes that start from now on. */
  program: string = CLI;
  readonly #stage: Stage;
  readonly #common: Variables;
  readonly #nodes = new Set<DrillNode>();
  /** The nodes that a load balancer sends clients to. */
  readonly #serving = new Set<DrillNode>();

  /** @param common variables of every node */
  constructor(stage: Stage, common: Variables) {
    this.#stage = stage;
    this.#common = { REPRAM_LOG_LEVEL: 'warn', REPRAM_PEERS: endpoints(stage.places), ...common };
  }

  /** All nodes that were started and not stopped. */
  get nodes(): readonly DrillNode[] {
    return [...this.#nodes];
  }

  get serving(): readonly DrillNode[] {
    return [...this.#serving];
  }

  /** The first node has number 0. */
  node(number: number): DrillNode {
    const node = this.nodes.find(({ id }) => id === idOf(number));
    if (node === undefined) throw new RangeError(`${idOf(number)} is not running`);
    return node;
  }

  /** Starts all nodes at once. @throws if a node isn't ready in time */
  async start(variablesOf: VariablesOf = () => ({})): Promise<void> {
    const said = await Promise.all(this.#stage.places.map((_, number) => this.#begin(number, variablesOf)));
    const objection = said.find((text) => text !== undefined);
    if (objection !== undefined) throw new Error(`the cluster does not start: ${objection}`);
  }

  /** @returns the node's reason if it isn't ready in time */
  async restart(number: number, variablesOf: VariablesOf, patience?: Patience): Promise<string | undefined> {
    await this.stop(this.node(number));
    return this.#begin(number, variablesOf, patience);
  }

  /** Restarts one node after the other. @throws if a node isn't ready in time */
  async roll(variablesOf: VariablesOf = () => ({})): Promise<void> {
    for (const number of this.#stage.places.keys()) {
      const said = await this.restart(number, variablesOf);
      if (said !== undefined) throw new Error(`${idOf(number)} is not ready after its restart: ${said}`);
    }
  }

  /** Starts a process without waiting for it. It gets no load until `admit`. */
  async add(id: string, place: Place, own: Variables = {}): Promise<DrillNode> {
    const variables = { ...this.#common, ...own };
    const port = Number(variables['REPRAM_HTTP_PORT'] ?? place.port);
    const node = new DrillNode(id, { ...place, port }, variables, ask);
    this.#nodes.add(node);
    await node.spawn({ command: [...place.enter, process.execPath, this.program] });
    return node;
  }

  /** Sends load to a node once it is ready. @throws if it isn't ready in time */
  async admit(node: DrillNode): Promise<void> {
    await expectReady(node);
    this.#serving.add(node);
  }

  async turnAway(node: DrillNode): Promise<void> {
    this.#serving.delete(node);
    await delay(TURN_AWAY_MS);
  }

  async stop(node: DrillNode, how: 'stop' | 'kill' = 'stop'): Promise<void> {
    await this.turnAway(node);
    await node[how]();
    this.#nodes.delete(node);
  }

  async end(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()));
  }

  async #begin(number: number, variablesOf: VariablesOf, patience?: Patience): Promise<string | undefined> {
    const place = this.#stage.places[number] as Place;
    const node = await this.add(idOf(number), place, await variablesOf(this.#stage, number));
    const said = await untilReady(node, patience);
    if (said === undefined) this.#serving.add(node);
    return said;
  }
}

export function idOf(number: number): string {
  return `drill-${number + 1}`;
}

/** @throws with the node's reason if it isn't ready in time */
export async function expectReady(node: DrillNode): Promise<void> {
  const said = await untilReady(node);
  if (said !== undefined) throw new Error(`${node.id} is not ready: ${said}`);
}

/** Waits until a node that isn't ready gives this reason. @throws if it gets ready or gives another reason */
export async function expectWaiting(node: DrillNode, reason: RegExp): Promise<void> {
  const said = await untilReady(node, { timeoutMs: START_MS, enough: reason });
  if (said === undefined || !reason.test(said))
    throw new Error(`${node.id} should wait and say ${reason}, but says: ${said ?? 'ready'}`);
}

/** @returns the node's reason if it isn't ready in time */
async function untilReady(
  node: DrillNode,
  { timeoutMs, enough, asksNext = false }: Patience = { timeoutMs: START_MS },
): Promise<string | undefined> {
  let said: string | undefined = 'does not answer';
  await msUntil({ timeoutMs, everyMs: LOOK_EVERY_MS }, async () => {
    said = await objectionOf(node, asksNext);
    return said === undefined || node.hasExited || enough?.test(said) === true;
  });
  return said;
}

/** The node's own reason for not being ready, or `undefined` if it is ready. */
async function objectionOf(node: DrillNode, asksNext: boolean): Promise<string | undefined> {
  if (node.hasExited) return `ends with ${await node.exited()}: ${node.lastLines(1)}`;
  const { status, text } = await node.request('/readyz?verbose');
  const failed = text.split('\n').flatMap((line) => /^\[-\] \w+: (.*)/.exec(line)?.[1] ?? []);
  if (status !== 200) return failed.join('; ');
  const next = asksNext ? await node.json<{ ok: boolean; detail: string }>('/v1/cluster/next') : undefined;
  return next?.ok === false ? next.detail : undefined;
}
