import { listed } from '../../basics/text.js';
import type { NodesWarning } from '../../operations/assessment.js';
import { byEnclave } from '../../operations/node-facts.js';
import type { ReportingNode } from './own-report.js';

const COSTS = [
  [1, 'a write there returns 201 with one copy, and a single crash or a concurrent conditional write can lose it'],
  [
    2,
    'a write there returns 201 with two copies. With four or more voters that is no majority, and a concurrent conditional write can lose it',
  ],
] as const;

const REST =
  'Both sides of a partition may then confirm writes, and reads on any node may miss them. Unset the option to avoid this';

/** Says what `--replication` 1 and 2 give up. A lone node gives up nothing. */
export function lowReplication(facts: readonly ReportingNode[]): NodesWarning | undefined {
  const enclaves = byEnclave(facts);
  const hasPeer = ({ enclave }: ReportingNode) => enclaves.get(enclave)?.length !== 1;
  const groups = COSTS.flatMap(([setting, cost]) => {
    const ids = facts
      .filter((node) => node.state === 'alive' && node.answer?.replication === setting && hasPeer(node))
      .map(({ id }) => id)
      .sort();
    const text = `${listed(ids)} ${ids.length === 1 ? 'has' : 'have'} --replication ${setting}, so ${cost}`;
    return ids.length === 0 ? [] : { ids, text };
  });
  if (groups.length === 0) return undefined;
  return { detail: [...groups.map(({ text }) => text), REST].join('. '), nodes: groups.flatMap(({ ids }) => ids) };
}
