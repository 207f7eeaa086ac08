import type { NodeStatus, Topology } from '../../api/client/answers.js';
import type { ApiClient } from '../../api/client/api-client.js';
import { printable } from '../../basics/text.js';
import { quoted, reasonOf } from '../../runtime/text.js';

const CHECK_STATUS = 'check "repram-node status" before you stop the nodes';
const USE_ANOTHER = 'export again when it is back, or pass the --url of a member that has a majority';

/** What an export knows about a node that it reads from. */
export interface ExportSource {
  readonly enclave?: string | undefined;
  /** Says why the node may lack values. It lists its own copy, even if it is cut off or catching up. */
  readonly gap?: string | undefined;
  /** Whether the node is known to reach no majority. */
  readonly isCutOff?: boolean;
  /** The Unix time since which the node has run without a reported loss of values. Absent if unknown. */
  readonly intactSinceMs?: number | undefined;
  readonly warnings: readonly string[];
}

/** Never rejects: a proxy may hide the status and still serve the values. */
export async function describeSource(node: ApiClient): Promise<ExportSource> {
  const warnings: string[] = [];
  const unknown = (what: string) => (error: unknown) =>
    void warnings.push(`cannot tell whether ${what} (${reasonOf(error)}); ${CHECK_STATUS}`);
  const [status, topology] = await Promise.all([
    node.status({ verbose: true }).catch(unknown(`${node.url} has all values`)),
    node.topology().catch(unknown('the cluster has other enclaves')),
  ]);
  const outage = status && outageOf(status);
  const reason = outage ?? status?.waiting ?? status?.stalled ?? status?.alone?.detail;
  const gap = reason && `${node.url} may lack values (${printable(reason)}); ${outage ? USE_ANOTHER : CHECK_STATUS}`;
  return {
    enclave: (status ?? topology)?.enclave,
    gap,
    isCutOff: outage !== undefined,
    intactSinceMs: status && intactSinceMs(status),
    warnings: [...warnings, ...(topology ? enclavesLeftOut(topology) : []), ...(gap ? [gap] : [])],
  };
}

function outageOf({ quorum, parent, attachment, parent_cut_off: isParentCutOff }: NodeStatus): string | undefined {
  if (isParentCutOff) return 'its parent is cut off from the majority of the cluster';
  if (attachment && !parent) return 'it is offline: it has no connection to a member of the cluster';
  return quorum && quorum.live < quorum.needed ? 'it is cut off from the majority of the cluster' : undefined;
}

function intactSinceMs({ uptime = '', loss, attachment }: NodeStatus): number | undefined {
  // An attached node can outlive its cluster without having all values.
  if (attachment !== undefined || !/^\d+s$/.test(uptime)) return undefined;
  return Date.now() - 1000 * Math.min(Number.parseInt(uptime, 10), loss?.age ?? Number.POSITIVE_INFINITY);
}

function enclavesLeftOut({ enclave: own, peers, dead = [], children = [], parent }: Topology): readonly string[] {
  // The last node of an enclave wins, so a live member is named if there is one.
  const nodes = [...dead, ...children, ...(parent ? [parent] : []), ...peers];
  const others = new Map(nodes.map(({ enclave, id }) => [enclave || own, id]));
  others.delete(own);
  return [...others].map(
    ([enclave, id]) =>
      `this export has only enclave ${quoted(own)}; to save enclave ${quoted(enclave)}, export to another file with the --url of one of its nodes, such as ${quoted(id)}`,
  );
}
