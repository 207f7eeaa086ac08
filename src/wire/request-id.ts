/** Names a call, so that a repeat gets the first result. See "Request ids" in src/consensus/README.md. */
export interface RequestId {
  readonly client: string;
  readonly serial: number;
  /** The client's lowest serial on this key that may still be repeated. */
  readonly oldest: number;
  /** Set on a repeat: the earliest cluster time at which an earlier attempt may have taken effect. */
  readonly sinceMs: number | undefined;
}

const FORM = /^([\w-]{16,64})(?:\.(\d{1,15})\.(\d{1,15})(?:\.(\d{1,15}))?)?$/;

export const MAX_REQUEST_ID_CHARS: number = 64 + 3 * 16;

/** Parses `CLIENT[.SERIAL.OLDEST[.SINCE]]`. Returns `undefined` for anything else. */
export function readRequestId(text: unknown): RequestId | undefined {
  const match = typeof text === 'string' ? FORM.exec(text) : null;
  if (match === null) return undefined;
  const serial = Number(match[2] ?? 0);
  const oldest = Number(match[3] ?? 0);
  const sinceMs = match[4] === undefined ? undefined : Number(match[4]);
  return oldest <= serial ? { client: match[1] as string, serial, oldest, sinceMs } : undefined;
}

export function requestIdText({ client, serial, oldest, sinceMs }: RequestId): string {
  return sinceMs === undefined ? `${client}.${serial}.${oldest}` : `${client}.${serial}.${oldest}.${sinceMs}`;
}

export function isRepeat(id: RequestId | undefined): boolean {
  return id?.sinceMs !== undefined;
}
