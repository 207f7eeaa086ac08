/** Bounds on what a peer may send. Every one is enforced by the decoder; `docs/limits.md` lists each. */

/** Largest value, in bytes, on every way in. */
export const MAX_VALUE_BYTES: number = 10 * 1024 * 1024;

/** Longest key, in bytes of UTF-8. */
export const MAX_KEY_BYTES = 1024;

/** Longest node id and enclave name, in bytes of UTF-8. */
export const MAX_ID_BYTES = 256;

/** Longest instance name, in bytes of UTF-8: random per process start, only ever ours. */
export const MAX_INSTANCE_BYTES = 64;

/** Longest message id, in bytes of UTF-8. Nodes in the field put the key into it, so it outgrows the longest key. */
export const MAX_MESSAGE_ID_BYTES = 2048;

/**
 * Largest gossip message, in bytes: the largest value as base64, four bytes for three (RFC 4648 section 4), and room
 * for the longest key and ids, each of whose bytes JSON may escape sixfold.
 */
export const MAX_MESSAGE_BYTES: number =
  Math.ceil(MAX_VALUE_BYTES / 3) * 4 + 6 * (MAX_KEY_BYTES + MAX_MESSAGE_ID_BYTES + 4 * MAX_ID_BYTES) + 16 * 1024;

/**
 * Most JSON values in a gossip message or a bootstrap request, counted as `countsAtMost` in fields.ts counts them. A
 * message has about twenty, and eleven for each membership update; the rest is room for every byte of its texts to look
 * like the start of one.
 */
export const MAX_MESSAGE_VALUES = 8192;

/** Most JSON values in a message of several writes: a text that is no longer than this never has too many. */
export const MAX_PUTS_VALUES = 65_536;

/** Most writes in one message of CBOR. */
export const MAX_PUTS = 16_384;

/** Largest bootstrap request, in bytes. */
export const MAX_BOOTSTRAP_REQUEST_BYTES: number = 16 * 1024;

/** Longest join token, in bytes: the longest names and `MAX_TOKEN_SEEDS` of the longest hosts, in base64. */
export const MAX_JOIN_TOKEN_BYTES = 4096;

/** Longest text that is read where an operator gives a join token, in bytes: white space around it is no fault. */
export const MAX_TOKEN_TEXT_BYTES: number = 4 * MAX_JOIN_TOKEN_BYTES;

/** Largest bootstrap answer, in bytes, and the most peers taken from one. */
export const MAX_BOOTSTRAP_ANSWER_BYTES: number = 4 * 1024 * 1024;
export const MAX_BOOTSTRAP_PEERS = 10_000;

/** The maximum number of hashes of its seed lists that a joiner sends. */
export const MAX_SEED_DIGESTS = 8;
/** The largest 32-bit hash. */
export const MAX_HASH: number = 2 ** 32 - 1;

/** Most JSON values in a bootstrap answer: sixteen a peer, where eight are in use. */
export const MAX_BOOTSTRAP_ANSWER_VALUES: number = 16 * MAX_BOOTSTRAP_PEERS;

/** Largest timestamp, in Unix seconds: the last second of the year 9999. */
export const MAX_TIMESTAMP_S = 253_402_300_799;

/** The last millisecond of the year 9999. */
export const MAX_TIMESTAMP_MS: number = MAX_TIMESTAMP_S * 1000 + 999;

/** Most membership updates read from a message. */
export const MAX_UPDATES = 64;

/** Most bytes of one membership update. */
export const MAX_UPDATE_BYTES = 2048;

/** Most steps of a task, and the longest name and detail of one, in bytes of UTF-8. */
export const MAX_TASK_STEPS = 12;
export const MAX_TASK_NAME_BYTES = 32;
export const MAX_TASK_DETAIL_BYTES = 200;

/** Most places of a group of managers. */
export const MAX_GROUP_SIZE = 15;

/** Longest name of a group of managers, in bytes of UTF-8. */
export const MAX_GROUP_BYTES = 64;

/** Most nodes that a member says may attach to it. */
export const MAX_CAPACITY = 1_000_000;

/** Longest time a member is given to answer a probe, or may be asked to give another, in milliseconds. */
export const MAX_PROBE_TIMEOUT_MS = 5000;

/** Largest TTL a message may name, in seconds, before it is clamped: what a signed 32-bit integer holds. */
export const MAX_WIRE_TTL_S = 2_147_483_647;

/** Latest end of a lifetime, in milliseconds since the epoch. */
export const MAX_EXPIRY_MS: number = MAX_TIMESTAMP_MS + MAX_WIRE_TTL_S * 1000;

/** Largest question or answer of the replica channel, in bytes: room for a batch that the largest value ends. */
export const MAX_REPLICA_BYTES: number = 16 * 1024 * 1024;

/** Longest cursor, in bytes of UTF-8: it may name a key, and more. */
export const MAX_CURSOR_BYTES: number = 2 * MAX_KEY_BYTES;

/** Most entries, keys or leaves in a question or answer of the replica channel. */
export const MAX_REPLICA_ITEMS = 16_384;

/** Maximum number of CBOR values in one. An entry takes 15 to 17. */
export const MAX_REPLICA_VALUES: number = 16 * MAX_REPLICA_ITEMS;
