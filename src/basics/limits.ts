/** Limits on what a peer may send. The decoders enforce all of them. See "Limits between members" in `src/wire`. */

/** Maximum size of a value, in bytes. Applies to every API and protocol. */
export const MAX_VALUE_BYTES: number = 10 * 1024 * 1024;

/** Maximum length of a key, in UTF-8 bytes. */
export const MAX_KEY_BYTES = 1024;

/** Maximum length of a node id or enclave name, in UTF-8 bytes. */
export const MAX_ID_BYTES = 256;

/**
 * Maximum length of an instance name, in UTF-8 bytes. Only repram-node uses these names, which are random per process.
 */
export const MAX_INSTANCE_BYTES = 64;

/**
 * Maximum length of a message id, in UTF-8 bytes. It must exceed the key limit, because upstream nodes embed the key in
 * the id.
 */
export const MAX_MESSAGE_ID_BYTES = 2048;

/**
 * Maximum size of a gossip message, in bytes. It fits the largest value as base64 (four bytes for every three, RFC 4648
 * section 4), plus the longest key and ids. JSON escaping can make those six times longer.
 */
export const MAX_MESSAGE_BYTES: number =
  Math.ceil(MAX_VALUE_BYTES / 3) * 4 + 6 * (MAX_KEY_BYTES + MAX_MESSAGE_ID_BYTES + 4 * MAX_ID_BYTES) + 16 * 1024;

/**
 * Maximum number of JSON values in a gossip message or bootstrap request, as counted by `countsAtMost`. A
 * message has about 20, plus 11 per membership update. The rest is headroom for strings full of commas and brackets,
 * which are counted too.
 */
export const MAX_MESSAGE_VALUES = 8192;

/**
 * Maximum number of JSON values in a batch of writes. Each value takes at least one character, so shorter batches are
 * always within the limit.
 */
export const MAX_PUTS_VALUES = 65_536;

/** Maximum number of writes in a CBOR message. */
export const MAX_PUTS = 16_384;

/** Maximum size of a bootstrap request, in bytes. */
export const MAX_BOOTSTRAP_REQUEST_BYTES: number = 16 * 1024;

/**
 * Maximum length of a join token, in bytes. This is enough for a base64 token with maximum-length names and
 * `MAX_TOKEN_SEEDS` maximum-length hosts.
 */
export const MAX_JOIN_TOKEN_BYTES = 4096;

/** Maximum length of a join token as supplied by an operator, in bytes. Leaves room for surrounding whitespace. */
export const MAX_TOKEN_TEXT_BYTES: number = 4 * MAX_JOIN_TOKEN_BYTES;

/** Maximum size of a bootstrap response in bytes, and the maximum number of peers read from it. */
export const MAX_BOOTSTRAP_ANSWER_BYTES: number = 4 * 1024 * 1024;
export const MAX_BOOTSTRAP_PEERS = 10_000;

/** Maximum number of seed list hashes that a joining node sends. */
export const MAX_SEED_DIGESTS = 8;
/** The largest 32-bit hash. */
export const MAX_HASH: number = 2 ** 32 - 1;

/**
 * Maximum number of JSON values in a bootstrap response. The limit allows 16 values per peer, and a peer's entry
 * usually has 14.
 */
export const MAX_BOOTSTRAP_ANSWER_VALUES: number = 16 * MAX_BOOTSTRAP_PEERS;

/** Maximum timestamp, in Unix seconds: the last second of the year 9999. */
export const MAX_TIMESTAMP_S = 253_402_300_799;

/** The last millisecond of the year 9999. */
export const MAX_TIMESTAMP_MS: number = MAX_TIMESTAMP_S * 1000 + 999;

/** Maximum number of membership updates read from a message. */
export const MAX_UPDATES = 64;

/** Maximum size of a membership update, in bytes. */
export const MAX_UPDATE_BYTES = 2048;

/** Maximum number of steps in an operation, and the maximum length of a step's name and detail in UTF-8 bytes. */
export const MAX_OPERATION_STEPS = 12;
export const MAX_OPERATION_NAME_BYTES = 32;
export const MAX_OPERATION_DETAIL_BYTES = 200;

/** Maximum number of slots in a manager group. */
export const MAX_GROUP_SIZE = 15;

/** Maximum length of a manager group's name, in UTF-8 bytes. */
export const MAX_GROUP_BYTES = 64;

/** Maximum number of free child slots that a member can advertise. */
export const MAX_ROOM = 1_000_000;

/** Maximum timeout of a direct or indirect probe, in milliseconds. */
export const MAX_PROBE_TIMEOUT_MS = 5000;

/** Maximum number of hosts that a node may ask a peer to dial. The peer adds the address that the request came from. */
export const MAX_CHECKED_HOSTS = 8;

/** Maximum TTL in a message before clamping, in seconds: the largest signed 32-bit integer. */
export const MAX_WIRE_TTL_S = 2_147_483_647;

/** The longest TTL that a private cluster grants without `--max-ttl`: 400 days. */
export const PRIVATE_MAX_TTL_S = 34_560_000;

/** The same with a root list or upstream members: a day. */
export const USUAL_MAX_TTL_S = 86_400;

/** Latest possible expiry time, in milliseconds since the epoch. */
export const MAX_EXPIRY_MS: number = MAX_TIMESTAMP_MS + MAX_WIRE_TTL_S * 1000;

/**
 * Maximum size of a request or response on the replica channel, in bytes. It fits a batch that ends with a maximum-size
 * value.
 */
export const MAX_REPLICA_BYTES: number = 16 * 1024 * 1024;

/** Maximum length of a cursor, in UTF-8 bytes. A cursor may contain a key plus other data. */
export const MAX_CURSOR_BYTES: number = 2 * MAX_KEY_BYTES;

/** Maximum number of entries, keys or leaves in a request or response on the replica channel. */
export const MAX_REPLICA_ITEMS = 16_384;

/** Maximum number of keys in the reply to a `keys` request. */
export const MAX_LISTED_KEYS = 1024;

/** Maximum number of CBOR values in a request or response on the replica channel. An entry takes 15 to 17. */
export const MAX_REPLICA_VALUES: number = 16 * MAX_REPLICA_ITEMS;
