import { encodeBase64, FieldReader, isCount, isJsonObject, isName } from './fields.js';
import { MAX_PUTS_VALUES, MAX_TIMESTAMP_MS, MAX_TIMESTAMP_S, MAX_WIRE_TTL_S } from './limits.js';
import type { AckMessage, AckNotes, Part, PutMessage, PutsMessage } from './message.js';
import { readCluster } from './node-info.js';

export function putFields(message: PutMessage): Readonly<Record<string, unknown>> {
  const { wantsReply: reply, enclave, cluster, sentMs: at, ageMs: age } = message;
  const isPlain = reply === undefined && enclave === undefined && cluster === undefined && at === undefined;
  return {
    type: message.type,
    from: message.from,
    timestamp: message.timestampS,
    message_id: message.messageId,
    key: message.key,
    data: message.data,
    ttl: message.ttlSeconds,
    x: isPlain ? undefined : { reply, enclave, cluster, at, age },
  };
}

export function ackFields(message: AckMessage): Readonly<Record<string, unknown>> {
  const { lacking, overtaken, clusterMs: at } = message;
  return {
    type: message.type,
    from: message.from,
    timestamp: message.timestampS,
    message_id: message.messageId,
    to: message.to || undefined,
    key: message.key || undefined,
    x: (lacking ?? overtaken ?? at) === undefined ? undefined : { lacking, overtaken, at },
  };
}

/** Returns the JSON form of a write. The value is base64, and empty fields are omitted. */
export function putJson(message: PutMessage): Readonly<Record<string, unknown>> {
  const { data, ttlSeconds } = message;
  return { ...putFields(message), data: encodeBase64(data) || undefined, ttl: ttlSeconds || undefined };
}

export function putsJson(message: PutsMessage): Readonly<Record<string, unknown>> {
  const { part, sentMs } = message;
  return {
    type: message.type,
    from: message.from,
    timestamp: message.timestampS,
    message_id: message.messageId,
    x: { reply: true, at: sentMs, part: part && [part.from, part.until], puts: message.puts.map(putJson) },
  };
}

export function readPut(fields: FieldReader): PutMessage {
  return {
    type: 'PUT',
    from: fields.id('from'),
    timestampS: timestamp(fields),
    messageId: fields.messageId('message_id'),
    key: fields.key('key'),
    data: fields.value('data'),
    ttlSeconds: fields.optionalCount('ttl', MAX_WIRE_TTL_S),
    ...fields.optional('x', readPutExtension),
  };
}

export function readPutsExtension(x: FieldReader): Pick<PutsMessage, 'puts' | 'sentMs' | 'part'> {
  const part = x.parsed('part', readPart);
  return {
    puts: x.certain('puts', readPuts) ?? [],
    sentMs: x.count('at', MAX_TIMESTAMP_MS),
    ...(part && { part }),
  };
}

/** Returns `undefined` if any of the writes is malformed. */
function readPuts(entries: unknown): readonly PutMessage[] | undefined {
  if (!Array.isArray(entries)) return undefined;
  const puts: PutMessage[] = [];
  for (const entry of entries) {
    if (!isJsonObject(entry)) return undefined;
    const fields = new FieldReader(entry);
    puts.push(readPut(fields));
    if (fields.wrongField !== undefined) return undefined;
  }
  return puts;
}

function readPart(ids: unknown): Part | undefined {
  const [from, until] = Array.isArray(ids) ? (ids as readonly unknown[]) : [];
  return isName(from) && isName(until) ? { from, until } : undefined;
}

export function readAckExtension(x: FieldReader): AckNotes {
  const [lacking, overtaken] = [x.parsed('lacking', readPositions), x.parsed('overtaken', readPositions)];
  return {
    ...(lacking && { lacking }),
    ...(overtaken && { overtaken }),
    ...(x.has('at') && { clusterMs: x.count('at', MAX_TIMESTAMP_MS) }),
  };
}

function readPositions(positions: unknown): readonly number[] | undefined {
  return Array.isArray(positions) && positions.every((at) => isCount(at, MAX_PUTS_VALUES)) ? positions : undefined;
}

function readPutExtension(x: FieldReader): Pick<PutMessage, 'wantsReply' | 'enclave' | 'cluster' | 'sentMs' | 'ageMs'> {
  const enclave = x.optionalId('enclave');
  return {
    ...(enclave !== '' && { enclave }),
    ...readCluster(x),
    ...(x.has('at') && { sentMs: x.count('at', MAX_TIMESTAMP_MS) }),
    ...(x.has('age') && { ageMs: x.count('age', MAX_WIRE_TTL_S * 1000) }),
    ...(x.flag('reply') && { wantsReply: true }),
  };
}

export function readBase(fields: FieldReader): { from: string; timestampS: number; messageId: string } {
  return {
    from: fields.id('from'),
    timestampS: timestamp(fields),
    messageId: fields.optionalMessageId('message_id'),
  };
}

export function timestamp(fields: FieldReader): number {
  return fields.optionalCount('timestamp', MAX_TIMESTAMP_S);
}
