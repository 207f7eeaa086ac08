import { formatHostPort, isHttps, parseHostPort } from '../../basics/address.js';
import type { ClusterRecord } from '../../gossip/formation/memory.js';
import type { RosterEntry } from '../../gossip/formation/roster.js';
import { MAX_MEMBERS } from '../../gossip/peers/member-table.js';
import { FieldReader, isJsonObject, parseJsonText } from '../../wire/fields.js';
import { readIdentity } from '../../wire/node-info.js';
import { listOf } from '../../wire/replica-fields.js';

/** Maximum size of `cluster.json`. It has room for a full member table with the longest ids and names. */
export const MAX_CLUSTER_FILE_BYTES: number = 16 * 1024 * 1024;

const FORMAT = 1;

/** Serializes a record as `cluster.json`. */
export function clusterFileText(record: ClusterRecord): string {
  const { identity, name, network, seeds, enclave, members, role, completeGroup } = record;
  const json = {
    format: FORMAT,
    cluster_id: identity.id,
    epoch: identity.epoch,
    cluster: name,
    network,
    seeds,
    enclave,
    role,
    complete_group: completeGroup,
    members: members.map((member) => ({
      id: member.id,
      address: formatHostPort(member.address),
      https: isHttps(member.address) || undefined,
      enclave: member.enclave,
    })),
  };
  return `${JSON.stringify(json, null, 2)}\n`;
}

/** Parses `cluster.json`. Returns the record, or an error message. */
export function readClusterFile(text: string): ClusterRecord | string {
  const json = parseJsonText(text, 16 * MAX_MEMBERS);
  if (json === undefined) return 'expected a JSON object';
  if (json['format'] !== FORMAT) return `expected "format" to be ${FORMAT}`;
  const fields = new FieldReader(json);
  const { identity } = readIdentity(fields);
  const name = fields.optionalId('cluster') || undefined;
  const network = fields.id('network');
  const seeds = fields.certain('seeds', (value) => (typeof value === 'string' ? value : undefined)) ?? '';
  const enclave = fields.id('enclave');
  const completeGroup = fields.optionalId('complete_group') || undefined;
  const members = fields.certain('members', listOf(Number.POSITIVE_INFINITY, readMember));
  if (identity === undefined || identity.id === '') return 'invalid "cluster_id"';
  if (members === undefined || fields.wrongField !== undefined) return `invalid "${fields.wrongField}"`;
  const role = (['stand-in', 'attached'] as const).find((each) => each === json['role']);
  return { identity, name, network, seeds, enclave, members, role, completeGroup };
}

function readMember(entry: unknown): RosterEntry | undefined {
  if (!isJsonObject(entry) || typeof entry['address'] !== 'string') return undefined;
  const fields = new FieldReader(entry);
  const id = fields.id('id');
  const enclave = fields.id('enclave');
  const address = parseHostPort(entry['address']);
  const proxy = address && fields.flag('https') && { url: `https://${formatHostPort(address)}` };
  if (address === undefined || fields.wrongField !== undefined) return undefined;
  return { id, address: { ...address, ...proxy }, enclave };
}
