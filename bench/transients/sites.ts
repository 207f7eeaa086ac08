// Three members with transients in front of them, and the same with NATS and its leaf nodes.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withFolder } from '../../scripts/lib/folder.js';
import { freePorts } from '../../scripts/lib/node-process.js';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import { allPass, isListening, withOurNodes } from '../clients/servers.js';
import { findLeader } from '../contention/pauses.js';
import { nats, withBucket } from '../rivals/nats.js';
import { SERVERS, type Servers, withProcesses } from '../rivals/system.js';

/** A leaf node reaches JetStream through a domain. */
export const NATS_DOMAIN = 'hub';

/** `members.port` is the coordinator or the bucket's leader. The first transient attaches there, and the others take turns. */
export interface Site {
  readonly members: Servers;
  readonly transients: Servers;
}

export type WithSite = <T>(transients: number, use: (site: Site) => Promise<T>) => Promise<T>;

/** Returns the position of the member that a transient attaches to. */
function parentOf({ port, ports }: Servers, transient: number): number {
  return (ports.indexOf(port) + transient) % ports.length;
}

/** Starts nodes at the same moment, each with one member as its seed, and waits until all are ready. */
export function withJoiners<T>(
  members: Servers,
  count: number,
  role: 'member' | 'transient',
  use: (joiners: Servers) => Promise<T>,
): Promise<T> {
  const flags = role === 'transient' ? ['--inbound', 'false'] : [];
  const seedsOf = (at: number): readonly number[] => [members.ports[parentOf(members, at)] ?? 0];
  return withOurNodes(count, { flags, seedsOf }, (ports, processes = []) =>
    use({ processes, port: ports[0] ?? 0, ports }),
  );
}

export const withOurSite: WithSite = (count, use) =>
  withOurNodes(SERVERS, {}, async (ports, processes = []) => {
    const { port } = await findLeader({ system: 'repram', ports, pids: processes.map(({ pid }) => pid) });
    const members = { processes, port, ports };
    return withJoiners(members, count, 'transient', (transients) => use({ members, transients }));
  });

/** @param relay returns the ports at which the leaf nodes reach the members */
export async function withNatsSite<T>(
  count: number,
  use: (site: Site) => Promise<T>,
  relay?: (ports: readonly number[]) => Promise<readonly number[]>,
): Promise<T> {
  const hubs = await freePorts(SERVERS);
  const withLeaves = (members: Servers): Promise<T> =>
    withFolder(async (folder) => {
      const dialled = (await relay?.(hubs)) ?? hubs;
      const ports = await freePorts(count);
      const commands = ports.map((port, at) => {
        const file = join(folder, `${port}.conf`);
        const url = `nats://${LOOPBACK}:${dialled[parentOf(members, at)]}`;
        writeFileSync(file, JSON.stringify({ listen: `${LOOPBACK}:${port}`, leafnodes: { remotes: [{ url }] } }));
        return [nats.template, '--config', file];
      });
      return withProcesses(
        commands,
        () => allPass(ports, isListening),
        (processes) => use({ members, transients: { processes, port: ports[0] ?? 0, ports } }),
      );
    });
  return withBucket(withLeaves, (config, at) => ({
    leafnodes: { listen: `${LOOPBACK}:${hubs[at]}`, no_advertise: relay !== undefined },
    ...config,
    jetstream: { domain: NATS_DOMAIN, ...config.jetstream },
  }));
}
