import { errorText } from '../../basics/error.js';
import { checkServerIdentity } from '../../client/server-identity.js';
import type { NodeConfig, TlsMode } from '../../config/node-config.js';
import { OPTIONS } from '../../config/options.js';
import { flagOf } from '../../config/value-types.js';
import type { Files } from '../../omega/ports.js';
import { combined, type Outlook, overdue } from '../../operations/expiries.js';
import type { Log, Ports, Timer } from '../../ports/ports.js';
import type { Reloads } from '../../runtime/reloads.js';
import { isoTime } from '../../store/entry-facts.js';
import { type Credentials, checkedCredentials, readPems, type TlsConfig } from './credentials.js';

/** How often the TLS files are checked for changes, in milliseconds. */
export const LOOK_MS = 10_000;

const DAY_MS = 24 * 60 * 60 * 1000;

export interface TlsPorts extends Pick<Ports, 'clock' | 'log' | 'metrics'> {
  readonly reloads: Reloads;
}

/**
 * Holds this node's certificate, key and CAs, and warns when the certificate needs renewal. The files are polled, so a
 * change is noticed whether they were overwritten, renamed into place or swapped behind a symlink. If the new files are
 * unusable, the previous credentials stay in use.
 */
export class NodeTls {
  /** Called with new credentials. Open connections keep using the previous ones. */
  onChange: ((credentials: Credentials) => void) | undefined;
  readonly mode: TlsMode;
  readonly #config: TlsConfig;
  readonly #files: Pick<Files, 'read'>;
  #credentials: Credentials;
  #timer: Timer | undefined;
  #warnedMs = Number.NEGATIVE_INFINITY;
  #hasExpired = false;
  /** Set if a reload brought a certificate that no longer covers this address. Open connections hide that. */
  #lostAddress: string | undefined;

  /** @throws RepramError `BAD_CONFIG` if the files cannot be used */
  static async open(
    config: TlsConfig & Pick<NodeConfig, 'tlsMode'>,
    files: Pick<Files, 'read'>,
    nowMs: number,
  ): Promise<NodeTls> {
    const credentials = await checkedCredentials(config, await readPems(config, files), nowMs);
    return new NodeTls(config, config.tlsMode ?? 'require', files, credentials);
  }

  private constructor(config: TlsConfig, mode: TlsMode, files: Pick<Files, 'read'>, credentials: Credentials) {
    this.#config = config;
    this.mode = mode;
    this.#files = files;
    this.#credentials = credentials;
  }

  get credentials(): Credentials {
    return this.#credentials;
  }

  outlook(nowMs: number): Outlook {
    const due = this.#credentials.validities.filter(({ renewByMs }) => nowMs >= renewByMs);
    const lost = this.#lostAddress;
    return combined([
      ...due.map(({ what, expiresMs }) => overdue(what, expiresMs - nowMs)),
      lost ? { unstartable: `its new TLS certificate does not cover ${lost}; issue one for that address` } : undefined,
    ]);
  }

  covers(host: string): boolean {
    return checkServerIdentity(host, this.#credentials.certificate.toLegacyObject()) === undefined;
  }

  /**
   * Starts polling the files. `address` returns the advertised address, or `undefined` if the node accepts no inbound
   * connections.
   */
  start(ports: TlsPorts, address: () => string | undefined): void {
    ports.metrics.gauge(
      'repram_tls_certificate_expires_unix_seconds',
      'Expiry time of the node certificate or of a CA in its chain, whichever is earlier.',
      () => this.#credentials.expiresMs / 1000,
    );
    ports.metrics.gauge(
      'repram_tls_certificate_renew_by_unix_seconds',
      'Time by which the node certificate or its CA should be renewed.',
      () => this.#credentials.renewByMs / 1000,
    );
    this.#warnOfName(ports.log, address());
    this.#warnOfExpiry(ports);
    this.#timer = this.#schedule(ports, address);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #schedule(ports: TlsPorts, address: () => string | undefined): Timer {
    return ports.clock.setTimer(LOOK_MS, async () => {
      await this.#look(ports, address());
      if (this.#timer !== undefined) this.#timer = this.#schedule(ports, address);
    });
  }

  async #look(ports: TlsPorts, address: string | undefined): Promise<void> {
    // The node may have moved to the address that its new certificate is for.
    if (address !== this.#lostAddress) this.#lostAddress = undefined;
    try {
      const { cert, key, ca } = await readPems(this.#config, this.#files);
      const { cert: formerCert, key: formerKey, ca: formerCa } = this.#credentials.files;
      if (cert !== formerCert || key !== formerKey || ca !== formerCa) {
        this.#take(await checkedCredentials(this.#config, { cert, key, ca }, ports.clock.nowMs()), ports.log, address);
      }
      ports.reloads.succeeded('tls');
    } catch (error) {
      const text = errorText(error);
      if (ports.reloads.failed('tls', text))
        ports.log.warn(`cannot reload the TLS files, keeping the previous ones: ${text}`);
    }
    this.#warnOfExpiry(ports);
  }

  #take(credentials: Credentials, log: Log, address: string | undefined): void {
    const wasCovered = address !== undefined && (address === this.#lostAddress || this.covers(address));
    this.#credentials = credentials;
    this.#lostAddress = wasCovered && !this.covers(address) ? address : undefined;
    this.#warnedMs = Number.NEGATIVE_INFINITY;
    this.onChange?.(credentials);
    log.info('reloaded the TLS files', { expires: isoTime(credentials.expiresMs) });
    this.#warnOfName(log, address);
  }

  #warnOfExpiry({ clock, log }: TlsPorts): void {
    const { expiresMs, renewByMs, validities } = this.#credentials;
    const nowMs = clock.nowMs();
    const hadExpired = this.#hasExpired;
    this.#hasExpired = nowMs >= expiresMs;
    const isSaid = this.#hasExpired === hadExpired && clock.monotonicMs() - this.#warnedMs < DAY_MS;
    if (nowMs < renewByMs || isSaid) return;
    this.#warnedMs = clock.monotonicMs();
    for (const due of validities.filter((validity) => nowMs >= validity.renewByMs)) {
      const subject = `this node's ${due.what === 'ca' ? 'CA' : 'TLS'} certificate`;
      const fields = { expires: isoTime(due.expiresMs) };
      if (nowMs >= due.expiresMs) log.error(`${subject} has expired and peers will reject it; renew it`, fields);
      else log.warn(`${subject} expires soon; renew it`, fields);
    }
  }

  #warnOfName(log: Log, address: string | undefined): void {
    const { certificate } = this.#credentials;
    if (address === undefined || this.covers(address)) return;
    const flag = flagOf(OPTIONS.address);
    const names = certificate.subjectAltName ?? 'none';
    log.warn(`the TLS certificate does not match this node's ${flag}; peers will reject it when they connect`, {
      address,
      names,
    });
  }
}
