import { readFileSync } from 'node:fs';

/** One recorded exchange with an upstream node. The fields depend on `kind`; see the note in each recording file. */
export interface Recording {
  readonly impl: 'go' | 'ts';
  readonly kind: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly status?: number;
  readonly body?: string;
  readonly request?: string;
  readonly response?: string;
  readonly frame?: string;
}

export interface RecordingFile {
  readonly secret: string;
  readonly records: readonly Recording[];
}

export type RecordingName = 'go-open' | 'ts-open' | 'ts-transient-signed';

export const RECORDING_NAMES: readonly RecordingName[] = ['go-open', 'ts-open', 'ts-transient-signed'];

export function loadRecordings(name: RecordingName): RecordingFile {
  const url = new URL(`../compat/recordings/recorded-${name}.json`, import.meta.url);
  return JSON.parse(readFileSync(url, 'utf8')) as RecordingFile;
}

/** A recorded body. `at` locates it in the recordings and is used in test names. */
export interface RecordedBody {
  readonly at: string;
  readonly impl: 'go' | 'ts';
  /** True if an upstream node produced the body, false if the recorder did. */
  readonly fromTheField: boolean;
  readonly body: string;
}

/** Returns every gossip message in a file: HTTP posts in both directions, and frame payloads. */
export function gossipBodies(name: RecordingName): RecordedBody[] {
  return loadRecordings(name).records.flatMap((record, index) => {
    const at = `${name}[${index}] ${record.kind}`;
    const fromTheField = record.kind.includes('recv');
    const body = gossipBody(record);
    return body === undefined ? [] : [{ at, impl: record.impl, fromTheField, body }];
  });
}

function gossipBody(record: Recording): string | undefined {
  if (record.kind.includes('/v1/gossip/message')) return record.body ?? record.request;
  if (record.frame === undefined) return undefined;
  const payload = (JSON.parse(record.frame) as { payload: { message_id?: string } }).payload;
  return payload.message_id === undefined ? undefined : JSON.stringify(payload);
}
