import { readFileSync } from 'node:fs';
import type { UpstreamFlavour } from '../sim/upstream/wire.js';

/** One recorded exchange with an upstream node. The fields depend on `kind`; see the note in each recording file. */
export interface Recording {
  readonly impl: UpstreamFlavour;
  readonly kind: string;
  /** When the recorder acted, counted from the node's first request. Only in Sopholeth's recordings. */
  readonly atMs?: number;
  /** The recorder's port that the node contacted. Only in Sopholeth's recordings. */
  readonly port?: number;
  readonly reqHeaders?: Readonly<Record<string, string>>;
  readonly reqBody?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly status?: number;
  readonly body?: string;
  readonly request?: string;
  readonly response?: string;
  readonly frame?: string;
}

export interface RecordingFile {
  readonly secret: string;
  /** The node's environment variables. Only in Sopholeth's recordings. */
  readonly settings?: Readonly<Record<string, string>>;
  readonly records: readonly Recording[];
}

export const REPRAM_RECORDINGS = ['go-open', 'ts-open', 'ts-transient-signed'] as const;

export const SOPHOLETH_RECORDINGS = [
  'sopholeth-member-open',
  'sopholeth-member-signed',
  'sopholeth-member-rounds',
  'sopholeth-transient-open',
  'sopholeth-transient-signed',
] as const;

export type RecordingName = (typeof REPRAM_RECORDINGS | typeof SOPHOLETH_RECORDINGS)[number];

/** To keep the files small, `x{{300}}` stands for 300 times `x`. */
const LONG_RUN = /(\w)\{\{(\d+)\}\}/g;

export function loadRecordings(name: RecordingName): RecordingFile {
  const url = new URL(`../compat/recordings/recorded-${name}.json`, import.meta.url);
  const text = readFileSync(url, 'utf8').replace(LONG_RUN, (_, char: string, count) => char.repeat(Number(count)));
  return JSON.parse(text) as RecordingFile;
}

/** A recorded body. `at` locates it in the recordings and is used in test names. */
export interface RecordedBody {
  readonly at: string;
  readonly impl: UpstreamFlavour;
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
