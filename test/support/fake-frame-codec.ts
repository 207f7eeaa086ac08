import type { DecodedFrame, Frame } from '../../src/tree/frame.js';
import type { FrameCodec, FrameResult } from '../../src/tree/messages/payloads.js';

/** Encodes frames as JSON, with bytes as base64. `?` decodes as a malformed frame and `!` as a badly signed one. */
export const fakeFrameCodec: FrameCodec = {
  encode: (frame) => encodeFrame(frame),
  decode: (data) => decode(data),
};

export function encodeFrame(frame: Frame): string {
  return JSON.stringify(frame, function (this: Readonly<Record<string, unknown>>, name, value: unknown) {
    // Read the original field, because `Buffer.toJSON` has already converted `value`.
    const raw = this[name];
    return raw instanceof Uint8Array ? { base64: Buffer.from(raw).toString('base64') } : value;
  });
}

export function decodeFrame(data: string | Uint8Array): DecodedFrame {
  return withBytes(JSON.parse(data.toString())) as DecodedFrame;
}

/** Decodes the base64 fields in place. A reviver for `JSON.parse` would be several times slower. */
function withBytes(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (isBytes(value)) return new Uint8Array(Buffer.from(value.base64, 'base64'));
  const fields = value as Record<string, unknown>;
  for (const name of Object.keys(fields)) fields[name] = withBytes(fields[name]);
  return fields;
}

function decode(data: string | Uint8Array): FrameResult {
  if (data === '?') return { ok: false, fault: 'malformed' };
  if (data === '!') return { ok: false, fault: 'unsigned' };
  return { ok: true, frame: decodeFrame(data) };
}

function isBytes(value: unknown): value is { readonly base64: string } {
  return typeof value === 'object' && value !== null && typeof (value as { base64?: unknown }).base64 === 'string';
}
