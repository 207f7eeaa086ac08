import { isObject, type JsonObject, type WireMessage } from '../wire/message.js';

/** An HTTP response other than 200. */
export interface Refusal {
  readonly status: number;
  readonly text: string;
}

// The limits of a node with default settings.
const MAX_VALUE_BYTES = 100 * 1024;
const MAX_TTL_SECONDS = 2 ** 31 - 1;
const MAX_KEY_BYTES = 1024;
const MAX_MESSAGE_ID_BYTES = MAX_KEY_BYTES + 64;
const MAX_NAME_BYTES = 128;

/** Only the text differs from a full node's refusal. */
const MISDIRECTED: Refusal = { status: 500, text: 'Gossip error: message addressed to a different node' };

function bytesOf(text: unknown): number {
  return typeof text === 'string' ? Buffer.byteLength(text) : 0;
}

function malformed(text: string): Refusal {
  return { status: 400, text };
}

/** Sopholeth puts brackets around every address with a colon, even if it has brackets already. */
function originOf({ address, http_port: port, http_origin: origin }: JsonObject): string {
  if (typeof origin === 'string' && origin !== '') return origin;
  const host = String(address ?? '');
  return `http://${host.includes(':') ? `[${host}]` : host}:${port}`;
}

function refusalOfMember(member: JsonObject, ownId: string): Refusal | undefined {
  const { id, enclave, inbound = '' } = member;
  if (bytesOf(id) === 0 || bytesOf(id) > MAX_NAME_BYTES) return malformed('the id is empty or too long');
  if (id === ownId) return malformed("the id is this node's own");
  if (bytesOf(enclave) > MAX_NAME_BYTES) return malformed('the enclave is too long');
  if (inbound !== '' && inbound !== 'true' && inbound !== 'false') return malformed('invalid inbound');
  const origin = originOf(member);
  if (!URL.canParse(origin) || new URL(origin).port === '0') return malformed(`invalid origin ${origin}`);
  return undefined;
}

function refusalOfWrite({ key = '', data = '', ttl = 0, message_id: id }: WireMessage): Refusal | undefined {
  if (ttl > MAX_TTL_SECONDS) return malformed('Invalid JSON');
  if (id === '') return malformed('the PUT has no message id');
  if (['', '.', '..'].includes(key) || key.includes('/')) return malformed('invalid key');
  if (bytesOf(key) > MAX_KEY_BYTES) return { status: 413, text: 'the key is too long' };
  if (Buffer.byteLength(data, 'base64') > MAX_VALUE_BYTES) return { status: 413, text: 'value too large' };
  return undefined;
}

/**
 * What a Sopholeth node refuses or ignores, and other nodes accept. Each fake peer of that dialect has one. It
 * grows only for the length of a run.
 */
export class SopholethRules {
  readonly #id: string;
  /** The message id of the last PING to each peer, until its PONG arrives. */
  readonly #openPings = new Map<string, string>();
  readonly #seenWrites = new Set<string>();

  constructor(id: string) {
    this.#id = id;
  }

  noteSent({ type, to = '', message_id: id }: WireMessage): void {
    if (type === 'PING') this.#openPings.set(to, id);
  }

  refusalOfJoin(request: JsonObject): Refusal | undefined {
    return refusalOfMember({ ...request, id: request['node_id'] }, this.#id);
  }

  /** @param fields the same message, as it was sent */
  refusalOf(message: WireMessage, fields: JsonObject): Refusal | undefined {
    const { type, to = '', message_id: id } = message;
    if (bytesOf(id) > MAX_MESSAGE_ID_BYTES) return malformed('the message id is too long');
    if (to !== '' && to !== this.#id) return MISDIRECTED;
    if (type === 'PUT') return refusalOfWrite(message);
    if (type === 'PONG') return this.#refusalOfPong(message);
    const member = fields['node_info'];
    return type.startsWith('SYNC') && isObject(member) ? refusalOfMember(member, this.#id) : undefined;
  }

  /** A repeated write gets 200, but is neither stored nor acknowledged. */
  isRepeated({ type, message_id: id }: WireMessage): boolean {
    return type === 'PUT' && this.#seenWrites.has(id);
  }

  /** A full node answers 500, but has already remembered the write's id. */
  noteAnswered({ type, message_id: id }: WireMessage, status: number): void {
    if (type === 'PUT' && (status === 200 || status === 500)) this.#seenWrites.add(id);
  }

  #refusalOfPong({ from, in_reply_to: ping = '', node_info: info }: WireMessage): Refusal | undefined {
    if (info !== undefined && info.id !== from) return { status: 500, text: 'the PONG describes another node' };
    if (this.#openPings.get(from) !== ping) return { status: 500, text: 'the PONG names no open PING' };
    this.#openPings.delete(from);
    return undefined;
  }
}
