import { isReservedKey } from '../basics/reserved-keys.js';
import { isOurs, type Member } from '../gossip/peers/member.js';
import { isSopholethKey, SOPHOLETH_LACKS } from '../wire/sopholeth.js';

/** Whether the member gets this key's writes. No upstream node gets our internal keys, because it would list them. */
export function takesKey(member: Member, key: string): boolean {
  return isOurs(member) || (isSopholeth(member) ? isSopholethKey(key) : !isReservedKey(key));
}

/** Says what `takesKey` keeps from an upstream member. */
export function whatItLacks(member: Member): string {
  return isSopholeth(member) ? `no tasks, and ${SOPHOLETH_LACKS}` : 'no tasks';
}

/** Only Sopholeth says whether it accepts children. */
function isSopholeth({ inbound }: Member): boolean {
  return inbound !== undefined;
}
