import type { MembershipUpdate, Tombstone } from '../../wire/message.js';
import { incarnationOf, isAvailable, memberInfo } from '../peers/member.js';
import type { MemberTable } from '../peers/member-table.js';

/** A removed node is sent at most this many live members, and at most this many tombstones of other nodes. */
const MAX_TOLD = 16;

/**
 * Builds the updates that notify a node of its removal. The node then has to hand off data that no other node stores.
 * To help it choose targets, the updates also list the live members of its enclave and other removed nodes.
 */
export function wordToRemoved(members: MemberTable, tombstone: Tombstone): readonly MembershipUpdate[] {
  const enclave = members.get(tombstone.id)?.enclave;
  const there = members
    .live()
    .filter((member) => isAvailable(member) && member.enclave === (enclave ?? member.enclave));
  const others = members.tombstones.all().filter(({ id }) => id !== tombstone.id);
  const latest = others.toSorted((a, b) => b.leftMs - a.leftMs).slice(0, MAX_TOLD);
  return [
    ...[...latest, tombstone].map((removed) => ({ kind: 'removed', tombstone: removed }) as const),
    ...there.slice(0, MAX_TOLD).map((member) => ({ kind: 'alive', info: memberInfo(member) }) as const),
  ];
}

type BarredProcess = { readonly incarnation: number; readonly instance: string | undefined };

/**
 * Returns the removed process with its highest known incarnation. A new process with the same id must exceed that, and
 * may not get there by its clock alone.
 */
export function barredProcess(members: MemberTable, { id, incarnation, instance }: Tombstone): BarredProcess {
  const former = members.get(id);
  return {
    incarnation: Math.max(incarnation, incarnationOf(former)),
    instance: instance ?? former?.extension?.instance,
  };
}
