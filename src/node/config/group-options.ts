import { MAX_GROUP_BYTES, MAX_GROUP_SIZE } from '../../gossip/wire/limits.js';
import { START_ID } from '../../gossip/wire/node-info.js';
import { accept, refuse } from '../text.js';
import { documentUrl } from './omega-types.js';
import { identifier, path } from './text-types.js';
import { bearerToken } from './tokens.js';
import { duration, inGroup, type OptionsOf, type ValueType, wholeNumber } from './value-types.js';

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;

/** Default for `--heal-after`, in milliseconds: how long a manager must be missing before it is replaced. */
export const HEAL_AFTER_MS: number = 20 * SECOND;
/** Default for `--heal-timeout`, in milliseconds. */
export const HEAL_TIMEOUT_MS: number = MINUTE;

/** Group names have a lower length limit than other identifiers, because a logical id gets appended to them. */
const groupName: ValueType<string> = {
  ...identifier,
  allowed: `a name of up to ${MAX_GROUP_BYTES} bytes`,
  parse: (text) => {
    const name = identifier.parse(text);
    return name.ok && Buffer.byteLength(name.value) > MAX_GROUP_BYTES ? refuse() : name;
  },
};

const LOGICAL_ID = /^L([1-9]\d?)$/i;

const logicalId: ValueType<number> = {
  placeholder: 'id',
  allowed: `L1 to L${MAX_GROUP_SIZE}`,
  parse: (text) => {
    const place = Number(LOGICAL_ID.exec(text.trim())?.[1]);
    return place <= MAX_GROUP_SIZE ? accept(place) : refuse();
  },
  format: (place) => `L${place}`,
};

const startId: ValueType<string> = {
  placeholder: 'id',
  allowed: 'up to 64 lowercase letters, digits and hyphens',
  parse: (text) => (START_ID.test(text.trim()) ? accept(text.trim()) : refuse()),
};

const command: ValueType<string> = {
  placeholder: 'command',
  allowed: 'a command line',
  parse: (text) => (text.trim() === '' ? refuse() : accept(text.trim())),
  isShellLine: true,
};

type GroupSetting =
  | 'group'
  | 'groupSize'
  | 'logicalId'
  | 'healAfterMs'
  | 'healTimeoutMs'
  | 'healStart'
  | 'healCommand'
  | 'healUrl'
  | 'healToken'
  | 'healTokenFile';

/** Options for self-healing manager groups. */
export const GROUP_OPTIONS: OptionsOf<GroupSetting> = inGroup('Healing', {
  group: {
    name: 'group',
    summary: 'Self-healing manager group to join',
    type: groupName,
  },
  groupSize: {
    name: 'group-size',
    summary: 'Number of managers; must match across the group',
    type: wholeNumber({ min: 1, max: MAX_GROUP_SIZE }),
  },
  logicalId: {
    name: 'logical-id',
    summary: "This manager's unique slot in the group, such as L1",
    type: logicalId,
  },
  healAfterMs: {
    name: 'heal-after',
    summary: 'How long to wait before replacing a missing manager',
    type: duration({ min: SECOND, max: HOUR }),
    fallback: HEAL_AFTER_MS,
  },
  healTimeoutMs: {
    name: 'heal-timeout',
    summary: 'Timeout for the provisioner, and then for the new manager to join',
    type: duration({ min: SECOND, max: HOUR }),
    fallback: HEAL_TIMEOUT_MS,
  },
  healCommand: {
    name: 'heal-command',
    summary: 'Provisioner command, run with start, describe or destroy appended',
    type: command,
  },
  healStart: {
    name: 'heal-start',
    summary: "ID of this manager's launch, passed on by the provisioner",
    type: startId,
  },
  healUrl: {
    name: 'heal-url',
    summary: 'Provisioner service to POST to, instead of --heal-command',
    type: documentUrl,
  },
  healToken: {
    name: 'heal-token',
    summary: 'Bearer token for --heal-url',
    type: bearerToken,
    isSecret: true,
  },
  healTokenFile: {
    name: 'heal-token-file',
    summary: 'File containing the bearer token for --heal-url',
    type: path('file'),
  },
});
