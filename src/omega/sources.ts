import { normaliseHost } from '../basics/address.js';
import { countersBy, type LogFields, type Ports } from '../ports/ports.js';
import { within } from '../ports/timers.js';
import { type Files, type HttpGet, type Resolver, TRUNCATED } from './ports.js';
import {
  asSigned,
  FAULT_TEXT,
  type ListFault,
  OMEGA_FAULTS,
  type OmegaFault,
  type RootListHolder,
  type RootListVerifier,
  type SourceFault,
  type VerifiedRootList,
} from './root-list.js';

/**
 * Maximum number of lists that a source may return. More is an error. During a key rotation, a source publishes two
 * lists, one per key.
 */
export const MAX_CANDIDATES = 16;
/** Maximum document size in bytes. */
export const MAX_DOCUMENT_BYTES = 65_536;

export type SourceAnswer =
  /** Candidate root lists, not yet parsed or verified. */
  | { readonly kind: 'lines'; readonly lines: readonly string[] }
  /** `reason` is a system error code or an HTTP status, never text from the network. */
  | { readonly kind: 'failed'; readonly code: SourceFault; readonly reason?: string };

/** A place where root lists are published. */
export interface RootListSource {
  /** The source's type and location, for logs. */
  readonly name: string;
  /** Fetches the published root lists. Never rejects. */
  fetch(): Promise<SourceAnswer>;
}

export function failed(code: SourceFault, reason?: string): SourceAnswer {
  return reason === undefined ? { kind: 'failed', code } : { kind: 'failed', code, reason };
}

/** Splits a document into lists, one per line. Empty lines are ignored, since editors add them. */
export function linesOf(text: string): SourceAnswer {
  const lines = text
    .split('\n')
    .map(asSigned)
    .filter((line) => line !== '');
  return answerOf(lines.length === 0 ? [''] : lines);
}

export function answerOf(lines: readonly string[]): SourceAnswer {
  return lines.length > MAX_CANDIDATES ? failed('ANSWER_TOO_LONG') : { kind: 'lines', lines };
}

const POINTER = 'omega=';

/** Returns the name of the TXT record that points to a domain's root list. */
export function pointerName(domain: string): string {
  return `_bootstrap.${domain}`;
}

/**
 * Fetches lists from DNS in two steps. The TXT record at `_bootstrap.<domain>` points to a second name, whose TXT
 * records are the lists. DNS isn't trusted: every list is verified, so the worst it can do is withhold the newest one.
 */
export function dnsSource(resolver: Resolver, domain: string): RootListSource {
  const fetch = async (): Promise<SourceAnswer> => {
    const first = await resolver.txt(pointerName(domain));
    if (first.kind === 'failed') return dnsFailed(first.reason);
    const pointers = new Set(
      first.kind === 'found' ? first.records.map(asSigned).filter((text) => text.startsWith(POINTER)) : [],
    );
    const [pointer] = pointers;
    // Fail only if no record is a pointer, since the name may have unrelated TXT records. Quotes were stripped above,
    // because some DNS providers publish them as pasted.
    if (pointer === undefined) return failed('NO_POINTER');
    if (pointers.size > 1) return failed('SEVERAL_POINTERS');
    const name = normaliseHost(pointer.slice(POINTER.length));
    if (name === undefined || name.includes(':')) return failed('BAD_POINTER');
    const second = await resolver.txt(name);
    if (second.kind === 'failed') return dnsFailed(second.reason);
    return second.kind === 'none' ? failed('NO_RECORD') : answerOf(second.records.map(asSigned));
  };
  return { name: `dns ${domain}`, fetch };
}

function dnsFailed(reason: string): SourceAnswer {
  return reason === TRUNCATED ? failed('DNS_TRUNCATED') : failed('DNS_FAILED', reason);
}

/** @param shown the URL for logs, without its query string, which may contain a secret */
export function urlSource(http: HttpGet, url: string, shown: string): RootListSource {
  const fetch = async (): Promise<SourceAnswer> => {
    const answer = await http.get(url, MAX_DOCUMENT_BYTES);
    if (answer.kind === 'ok') return linesOf(answer.text);
    if (answer.kind === 'status') return failed('HTTP_STATUS', String(answer.status));
    return answer.kind === 'too-long' ? failed('ANSWER_TOO_LONG') : failed('HTTP_FAILED', answer.reason);
  };
  return { name: `url ${shown}`, fetch };
}

/** A file that another program keeps up to date. It is reread on every refresh. */
export function fileSource(files: Pick<Files, 'read'>, path: string): RootListSource {
  const fetch = async (): Promise<SourceAnswer> => {
    const file = await files.read(path, MAX_DOCUMENT_BYTES);
    if (file.kind === 'read') return linesOf(file.text);
    return file.reason === 'EFBIG' ? failed('ANSWER_TOO_LONG') : failed('UNREADABLE', file.reason);
  };
  return { name: `file ${path}`, fetch };
}

/** A list given directly in the configuration. */
export function inlineSource(text: string): RootListSource {
  return { name: 'inline', fetch: () => Promise.resolve(linesOf(text)) };
}

/** Timeout per source, in milliseconds. */
export const SOURCE_TIMEOUT_MS = 10_000;
/**
 * How long a poll waits for the remaining sources after one returns a valid list, in milliseconds. Later responses are
 * still used.
 */
export const LAGGARD_MS = 500;

/** Why a source returned no usable list. */
export interface SourceFailure {
  readonly source: string;
  readonly code: OmegaFault;
}

/** Queries all sources in parallel and offers every verified list to the holder, which keeps the newest. */
export class SourcePoller {
  readonly verifier: RootListVerifier;
  readonly holder: RootListHolder;
  readonly #ports: Omit<Ports, 'rng'>;
  readonly #sources: readonly RootListSource[];
  readonly #failures;
  #isStopped = false;
  /** Called when a source returns a valid list. Ends the current poll. */
  #onFound: () => void = () => undefined;
  #lastFailure: SourceFailure | undefined;
  #fetched: VerifiedRootList | undefined;
  /**
   * The errors already logged for each source since its last valid list. Bounded by the number of sources and error
   * codes.
   */
  readonly #reported = new Map<RootListSource, Set<OmegaFault>>();

  /** @param sources at least one, and at most one of each type */
  constructor(
    ports: Omit<Ports, 'rng'>,
    sources: readonly RootListSource[],
    verifier: RootListVerifier,
    holder: RootListHolder,
  ) {
    this.#ports = ports;
    this.#sources = sources;
    this.verifier = verifier;
    this.holder = holder;
    this.#failures = countersBy(ports.metrics, {
      name: 'repram_omega_failures_total',
      help: 'Root list fetches that returned no usable list, by reason.',
      label: 'code',
      values: OMEGA_FAULTS,
    });
  }

  /** The most recent source failure. Cleared when any source returns a valid list. */
  get lastFailure(): SourceFailure | undefined {
    return this.#lastFailure;
  }

  /** The newest list that a source has returned. The holder may have a newer list from the cache or another node. */
  get fetched(): VerifiedRootList | undefined {
    return this.#fetched;
  }

  /** Responses that arrive after this call are ignored. */
  stop(): void {
    this.#isStopped = true;
  }

  /** Returns whether any source had a verified list at least as new as the current one. Never rejects. */
  async poll(): Promise<boolean> {
    const found = new Promise<boolean>((resolve) => {
      this.#onFound = () => resolve(true);
    });
    const answers = Promise.all(this.#askAll());
    if (!(await Promise.race([found, answers.then((all) => all.includes(true))]))) return false;
    await within(this.#ports.clock, answers, LAGGARD_MS);
    return true;
  }

  /** Queries every source again during a poll. The first valid list from either attempt ends the poll. */
  pollAgain(): void {
    this.#askAll();
  }

  #askAll(): readonly Promise<boolean>[] {
    return this.#sources.map((source) => this.#ask(source));
  }

  /** Verifies a line, and offers it to the holder. Returns its error code, or `undefined` if it is valid. */
  offer(line: string, source: string): ListFault | undefined {
    const verdict = this.verifier.verify(line, this.#ports.clock.nowMs());
    if (!verdict.ok) return verdict.code;
    const offer = this.holder.offer(verdict.list);
    if (offer === 'older') return 'OLDER';
    if (offer === 'taken') this.#ports.log.info('accepted a new root list', { source, ...aboutList(verdict.list) });
    return undefined;
  }

  async #ask(source: RootListSource): Promise<boolean> {
    const fetched = await within(this.#ports.clock, source.fetch(), SOURCE_TIMEOUT_MS);
    if (this.#isStopped) return false;
    const answer = fetched ?? failed('TIMED_OUT');
    if (answer.kind === 'failed') return this.#fail(source, answer.code, answer.reason);
    const codes = answer.lines.map((line) => this.#offerFetched(source, line));
    // One valid list is enough. The other lines may be signed with a key that only other nodes trust.
    if (codes.includes(undefined)) {
      this.#reported.delete(source);
      this.#onFound();
      return true;
    }
    return this.#fail(source, codes.find((code) => code !== undefined) ?? 'NO_RECORD');
  }

  /** Returns the line's error code, or `undefined` if it is valid. */
  #offerFetched(source: RootListSource, line: string): ListFault | undefined {
    const code = this.offer(line, source.name);
    if (code !== undefined) return code;
    this.#lastFailure = undefined;
    this.#fetched = this.holder.newest;
    return undefined;
  }

  #fail(source: RootListSource, code: OmegaFault, reason?: string): false {
    this.#failures[code].inc();
    this.#lastFailure = { source: source.name, code };
    const fields = { source: source.name, code, ...(reason === undefined ? {} : { reason }) };
    const reported = this.#reported.get(source) ?? new Set();
    const isNews = !reported.has(code);
    this.#reported.set(source, reported.add(code));
    this.#ports.log[isNews ? 'warn' : 'debug'](`root list source failed: ${FAULT_TEXT[code]}`, fields);
    return false;
  }
}

/** Returns the log fields that describe a list. */
export function aboutList({ expiresS, roots, key }: VerifiedRootList): LogFields {
  return { expiresUnixSeconds: expiresS, roots: roots.length, key };
}
