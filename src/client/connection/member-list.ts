import { orElse } from '../../basics/error.js';
import { MEMBERS_CUT_SHORT, parseNodeUrl } from '../../contract/http-api.js';

/** Nodes send about 2 KiB at most. */
const MAX_CHARS = 4096;

const TAG = /^[\w-]+$/;
const ADDRESS = /^[^/]+:\d+$/;

/** A node's list of its enclave's members. See `MEMBERS_HEADER`. Addresses are `host:port`. */
export interface MemberList {
  readonly tag: string;
  readonly clusterId: string;
  readonly enclave: string;
  /** The address that the answering node announces. */
  readonly self: string;
  readonly addresses: readonly string[];
  /** False if the node cut the list short. */
  readonly isComplete: boolean;
}

/** How a link asks its node for the members. */
export interface MemberNews {
  /** The tag of the node's last list, or `0`. */
  tag(): string;
  heard(text: string): void;
  /** Whether the URL is known to lead through a proxy, so that its lists are useless. */
  isIndirect(): boolean;
}

/** Returns `undefined` for invalid text, and skips invalid addresses. */
export function parseMemberList(text: string): MemberList | undefined {
  const [tag = '', clusterId, encoded = '', self = '', ...rest] = text.split(' ');
  const enclave = orElse(() => decodeURIComponent(encoded), undefined);
  if (text.length > MAX_CHARS || !TAG.test(tag) || !clusterId || !enclave || !isAddress(self)) return undefined;
  return {
    tag,
    clusterId,
    enclave,
    self,
    addresses: rest.filter(isAddress),
    isComplete: rest.at(-1) !== MEMBERS_CUT_SHORT,
  };
}

function isAddress(text: string): boolean {
  return ADDRESS.test(text) && parseNodeUrl(text) !== undefined;
}
