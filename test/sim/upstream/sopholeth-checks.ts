// What Sopholeth refuses before it looks at its state, with its default limits and its error texts.
import { formatHostPort, sameHostPort } from '../../../src/basics/address.js';
import { BOOTSTRAP_PATH } from './parts.js';
import { httpAddress, type UpstreamMessage, type UpstreamNodeInfo } from './wire.js';

const MAX_KEY_BYTES = 1024;
const MAX_VALUE_BYTES = 100 * 1024;
const MAX_MESSAGE_ID_BYTES = 1088;
/** Applies to node ids and enclaves. */
const MAX_NAME_BYTES = 128;
const MAX_JOIN_BYTES = 8192;
/** Sopholeth derives this from its limits for keys and values. */
const MAX_MESSAGE_BYTES = 157_400;

export interface Refusal<Status extends number = number> {
  readonly status: Status;
  readonly text: string;
}

export function bodyRefusal(path: string, bodyBytes: number): Refusal | undefined {
  return tooLarge('Request body too large', bodyBytes, path === BOOTSTRAP_PATH ? MAX_JOIN_BYTES : MAX_MESSAGE_BYTES);
}

/** Checks a client's write. */
export function writeRefusal(key: string, valueBytes: number): Refusal<400 | 413> | undefined {
  const fault = keyFault(key);
  return fault === undefined ? sizeRefusal(key, valueBytes) : { status: 400, text: fault };
}

export function messageRefusal(message: UpstreamMessage, self: UpstreamNodeInfo): Refusal | undefined {
  const { type, to, key = '', data = '' } = message;
  const fault = messageFault(message, self);
  if (fault !== undefined) return malformed(fault);
  if (to && to !== self.id) {
    const detail = `${type} for ${to} received by ${self.id}`;
    return { status: 500, text: `Gossip error: message addressed to a different node: ${detail}` };
  }
  return type === 'PUT' ? sizeRefusal(key, Buffer.byteLength(data, 'base64')) : undefined;
}

/** Checks the description of a node in a join request or its answer. */
export function recordRefusal(info: UpstreamNodeInfo, self: UpstreamNodeInfo): Refusal | undefined {
  const fault = recordFault(info, self);
  return fault === undefined ? undefined : malformed(fault);
}

function messageFault(message: UpstreamMessage, self: UpstreamNodeInfo): string | undefined {
  const { type, key = '', message_id: id, in_reply_to: pingId = '', node_info: info } = message;
  const idFault =
    lengthFault('message_id', id, MAX_MESSAGE_ID_BYTES) ?? lengthFault('in_reply_to', pingId, MAX_MESSAGE_ID_BYTES);
  if (idFault !== undefined) return idFault;
  if (type === 'PUT') return id === '' ? 'a PUT must have a message_id' : keyFault(key);
  const isSync = type === 'SYNC' || type === 'SYNC_REQUEST';
  return isSync && info !== undefined ? recordFault(info, self) : undefined;
}

function keyFault(key: string): string | undefined {
  if (key === '') return 'invalid key: a key must not be empty';
  if (key.includes('/')) return 'invalid key: a key must not contain "/"';
  return key === '.' || key === '..' ? 'invalid key: a key must not be "." or ".."' : undefined;
}

function recordFault(info: UpstreamNodeInfo, self: UpstreamNodeInfo): string | undefined {
  const fault = nameFault(info) ?? routeFault(info) ?? identityFault(info, self);
  return fault && `malformed peer record: ${fault}`;
}

function nameFault({ id, enclave }: UpstreamNodeInfo): string | undefined {
  if (id === '') return 'id is empty';
  return lengthFault('id', id, MAX_NAME_BYTES) ?? lengthFault('enclave', enclave, MAX_NAME_BYTES);
}

/** Sopholeth adds the brackets around an IPv6 address, even if it already has them as REPRAM requires. */
function routeFault({ address, http_port: port, http_origin: origin }: UpstreamNodeInfo): string | undefined {
  if (origin !== undefined) return /^https?:/.test(origin) && URL.canParse(origin) ? undefined : 'invalid endpoint';
  if (address === '') return 'address is empty';
  if (port < 1 || port > 65_535) return `http_port ${port} is outside 1-65535`;
  if (!address.startsWith('[')) return undefined;
  return `invalid endpoint: parse "http://[${address}]:${port}": invalid IP-literal`;
}

function identityFault(info: UpstreamNodeInfo, self: UpstreamNodeInfo): string | undefined {
  if (info.id === self.id) return `id ${info.id} is this node's own`;
  if (!sameHostPort(httpAddress(info), httpAddress(self))) return undefined;
  return `origin http://${formatHostPort(httpAddress(info))} is this node's own`;
}

function lengthFault(field: string, text: string, maxBytes: number): string | undefined {
  const bytes = Buffer.byteLength(text);
  return bytes > maxBytes ? `${field} is ${bytes} bytes, limit is ${maxBytes}` : undefined;
}

function sizeRefusal(key: string, valueBytes: number): Refusal<413> | undefined {
  return (
    tooLarge('key too long', Buffer.byteLength(key), MAX_KEY_BYTES) ??
    tooLarge('value too large', valueBytes, MAX_VALUE_BYTES)
  );
}

function tooLarge(what: string, bytes: number, maxBytes: number): Refusal<413> | undefined {
  return bytes > maxBytes ? { status: 413, text: `${what}: limit is ${maxBytes} bytes` } : undefined;
}

function malformed(fault: string): Refusal {
  return { status: 400, text: `malformed gossip message: ${fault}` };
}
