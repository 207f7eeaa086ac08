import type { DecodedFrame, Frame } from '../../src/tree/frame.js';
import type { FrameCodec, FrameResult } from '../../src/tree/messages/payloads.js';
import type { ChildLink, CloseCode, Link, LinkCodec } from '../../src/tree/ports.js';

/** Data that `FakeCodec` decodes as a malformed frame and as a badly signed frame. */
export const MALFORMED = 'malformed';
export const UNSIGNED = 'unsigned';

/** "Encodes" a frame by giving it a number. The same frame object always gets the same number. */
export class FakeCodec implements FrameCodec {
  /** The number of distinct frames encoded so far. */
  encodings = 0;
  readonly #frames = new Map<string, DecodedFrame>();
  readonly #numbers = new Map<DecodedFrame, string>();

  encode(frame: Frame): string {
    return this.data(frame);
  }

  encodeAll(frames: readonly Frame[]): readonly string[] {
    return frames.map((frame) => this.data(frame));
  }

  /** Like `encode`, but also accepts frames of unknown type. */
  data(frame: DecodedFrame): string {
    const known = this.#numbers.get(frame);
    if (known !== undefined) return known;
    const number = `frame ${++this.encodings}`;
    this.#numbers.set(frame, number);
    this.#frames.set(number, frame);
    return number;
  }

  decode(data: string | Uint8Array): FrameResult {
    if (data === UNSIGNED) return { ok: false, fault: 'unsigned' };
    const frame = this.#frames.get(String(data));
    return frame === undefined ? { ok: false, fault: 'malformed' } : { ok: true, frame };
  }
}

type LinkClosure = { readonly code: CloseCode | 'terminated'; readonly atMs: number };

/** The substrate's end of a socket. The test plays the child, and the socket stays open until the test calls `end`. */
export class FakeLink implements ChildLink {
  readonly codec: LinkCodec;
  readonly remote: string;
  bytesReceived = 0;
  bytesQueued = 0;
  onMessage: Link['onMessage'];
  onPong: Link['onPong'];
  onClose: Link['onClose'];
  /** Called with the size of each batch passed to `sendAll`. */
  onPiece: (messages: number) => void = () => undefined;
  pings = 0;
  /** The number of frames sent after the link was closed or terminated. */
  sentTooLate = 0;
  /** How and when the substrate first closed or terminated the link. */
  ending: LinkClosure | undefined;
  readonly #frames: FakeCodec;
  readonly #nowMs: () => number;
  readonly #sent: DecodedFrame[] = [];
  #hasEnded = false;

  constructor(
    frames: FakeCodec,
    nowMs: () => number,
    parts: { readonly codec?: LinkCodec; readonly remote?: string } = {},
  ) {
    this.#frames = frames;
    this.#nowMs = nowMs;
    this.codec = parts.codec ?? 'json';
    this.remote = parts.remote ?? '192.0.2.1';
  }

  /** The frames sent to the child, oldest first. */
  get sent(): readonly DecodedFrame[] {
    return this.#sent;
  }

  /** Returns the sent frames of one type. */
  of<Type extends Frame['type']>(type: Type): Extract<Frame, { readonly type: Type }>[] {
    return this.#sent.filter((frame): frame is Extract<Frame, { readonly type: Type }> => frame.type === type);
  }

  get types(): string[] {
    return this.#sent.map((frame) => frame.type);
  }

  get code(): LinkClosure['code'] | undefined {
    return this.ending?.code;
  }

  send(data: string | Uint8Array): void {
    if (this.ending !== undefined) {
      this.sentTooLate++;
      return;
    }
    const result = this.#frames.decode(data);
    if (!result.ok) throw new Error('the sent data is not a valid frame');
    this.#sent.push(result.frame);
  }

  sendAll(messages: readonly (string | Uint8Array)[]): void {
    this.onPiece(messages.length);
    for (const message of messages) this.send(message);
  }

  ping(): void {
    this.pings++;
  }

  close(code: CloseCode): void {
    this.ending ??= { code, atMs: this.#nowMs() };
  }

  terminate(): void {
    this.ending ??= { code: 'terminated', atMs: this.#nowMs() };
  }

  /** Simulates an incoming frame. */
  receive(frame: DecodedFrame): void {
    this.receiveData(this.#frames.data(frame));
  }

  receiveData(data: string): void {
    this.bytesReceived += data.length;
    this.onMessage?.(data);
  }

  /** Simulates one incoming byte of an incomplete frame. */
  trickle(): void {
    this.bytesReceived++;
  }

  pong(): void {
    this.bytesReceived += 2;
    this.onPong?.();
  }

  /** Simulates the socket closing. */
  end(code = 1006): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.onClose?.(code);
  }
}
