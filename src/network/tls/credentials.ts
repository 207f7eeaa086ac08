import type { X509Certificate } from 'node:crypto';
import { duplexPair } from 'node:stream';
import { connect, createSecureContext, createServer, type SecureContext, type TLSSocket } from 'node:tls';
import type { NodeConfig } from '../../config/node-config.js';
import { OPTIONS } from '../../config/options.js';
import { flagOf } from '../../config/value-types.js';
import type { Files } from '../../omega/ports.js';
import { cannotStart, isAwaited } from '../../runtime/start-faults.js';
import { type Parsed, quoted, reasonOf } from '../../runtime/text.js';
import { isoTime } from '../../store/entry-facts.js';
import { certificateFault } from './certificate-faults.js';
import { certificatesIn, privateKeyIn, withPemAdvice } from './pem.js';
import { type Validity, validitiesOf } from './validity.js';

/** Maximum file size in bytes. Enough for a browser's full CA bundle. */
const MAX_FILE_BYTES: number = 1024 * 1024;

/** OpenSSL's codes for a certificate in the chain that isn't valid at this time. */
const DATE_FAULTS = ['CERT_NOT_YET_VALID', 'CERT_HAS_EXPIRED'];

export type TlsConfig = Pick<NodeConfig, 'tlsCertFile' | 'tlsKeyFile' | 'tlsCaFile'>;

/** A certificate chain, its private key and the trusted CAs, as PEM text. */
export interface Pems {
  readonly cert: string;
  readonly key: string;
  /** The CAs that sign member certificates. If `undefined`, members need no certificate. */
  readonly ca: string | undefined;
}

/** A node's validated TLS credentials. The inherited fields contain normalized PEM. */
export interface Credentials extends Pems {
  /** The raw content of the files. */
  readonly files: Pems;
  /** Used for outgoing connections. */
  readonly context: SecureContext;
  /** The node's own (leaf) certificate. */
  readonly certificate: X509Certificate;
  readonly validities: readonly Validity[];
  /** The earliest `expiresMs` of `validities`. */
  readonly expiresMs: number;
  /** The earliest `renewByMs` of `validities`. */
  readonly renewByMs: number;
}

/**
 * Reads the configured files. The certificate and key must be set.
 *
 * @throws RepramError `BAD_CONFIG`, which names the unusable file but never quotes its content
 */
export async function readPems(config: TlsConfig, files: Pick<Files, 'read'>): Promise<Pems> {
  const read = (name: keyof TlsConfig): Promise<string> => readPem(config, name, files);
  return {
    cert: await read('tlsCertFile'),
    key: await read('tlsKeyFile'),
    ca: config.tlsCaFile === undefined ? undefined : await read('tlsCaFile'),
  };
}

async function readPem(config: TlsConfig, name: keyof TlsConfig, files: Pick<Files, 'read'>): Promise<string> {
  const file = await files.read(config[name] ?? '', MAX_FILE_BYTES);
  if (file.kind === 'read') return file.text;
  throw cannotStart(`cannot read ${placeOf(config, name)}: ${withPemAdvice(file.reason)}`, isAwaited(file));
}

/**
 * Reads the CA file of a node that has no certificate, and returns a context that trusts only those CAs.
 *
 * @throws RepramError `BAD_CONFIG` if the file cannot be used
 */
export async function readTrust(config: TlsConfig, files: Pick<Files, 'read'>): Promise<SecureContext> {
  const cas = heldBy(config, 'tlsCaFile', certificatesIn, await readPem(config, 'tlsCaFile', files));
  return createSecureContext({ ca: cas.join('') });
}

/**
 * Checks that the key, certificate and CAs belong together, and that peers would accept them now.
 *
 * @throws RepramError `BAD_CONFIG`, which names the unusable file but never quotes its content
 */
export async function checkedCredentials(config: TlsConfig, files: Pems, nowMs: number): Promise<Credentials> {
  const certPlace = placeOf(config, 'tlsCertFile');
  const keyPlace = placeOf(config, 'tlsKeyFile');
  const certificates = heldBy(config, 'tlsCertFile', certificatesIn, files.cert);
  const [certificate, ...others] = certificates;
  const key = heldBy(config, 'tlsKeyFile', privateKeyIn, files.key);
  if (!certificate.checkPrivateKey(key)) {
    const isBelow = others.some((other) => other.checkPrivateKey(key));
    throw cannotStart(
      isBelow
        ? `${certPlace}: the node's certificate must come before the CA's; reorder them with: cat NODE.pem CA.pem > chain.pem`
        : `${keyPlace} does not match the certificate in ${certPlace}`,
      // A renewal replaces the key and the certificate one after the other.
      !isBelow,
    );
  }
  const beginsMs = Date.parse(certificate.validFrom);
  const endsMs = Date.parse(certificate.validTo);
  if (nowMs >= endsMs) throw cannotStart(`${certPlace}: the certificate expired at ${isoTime(endsMs)}`, true);
  if (nowMs < beginsMs) {
    const advice = `check the clock, which says ${isoTime(nowMs)}`;
    throw cannotStart(`${certPlace}: the certificate is not valid until ${isoTime(beginsMs)}; ${advice}`, true);
  }
  const cas = files.ca === undefined ? undefined : heldBy(config, 'tlsCaFile', certificatesIn, files.ca);
  const pems: Pems = {
    cert: certificates.join(''),
    key: key.export({ type: 'pkcs8', format: 'pem' }).toString(),
    ca: cas?.join(''),
  };
  const context = contextOf(pems, certPlace);
  await checkChain(config, pems);
  // Without a CA file, we can't tell which chain a client will use.
  const validities = validitiesOf(certificate, cas ? [...others, ...cas] : []);
  return {
    ...pems,
    files,
    context,
    certificate,
    validities,
    expiresMs: Math.min(...validities.map(({ expiresMs }) => expiresMs)),
    renewByMs: Math.min(...validities.map(({ renewByMs }) => renewByMs)),
  };
}

/** Throws if the CAs don't accept the node's certificate. */
async function checkChain(config: TlsConfig, pems: Pems): Promise<void> {
  if (pems.ca === undefined) return;
  const fault = await faultOfHandshake(pems);
  if (fault === undefined) return;
  const place = placeOf(config, 'tlsCertFile');
  const caPlace = placeOf(config, 'tlsCaFile');
  const isDateWrong = DATE_FAULTS.some((code) => fault === certificateFault(code));
  throw cannotStart(`${place} cannot be verified with ${caPlace}: ${fault}`, isDateWrong);
}

function placeOf(config: TlsConfig, name: keyof TlsConfig): string {
  return `${flagOf(OPTIONS[name])} ${quoted(config[name] ?? '', 400)}`;
}

function heldBy<T>(
  config: TlsConfig,
  name: keyof TlsConfig,
  parse: (text: string, path: string) => Parsed<T>,
  text: string,
): T {
  const held = parse(text, config[name] ?? '');
  if (held.ok) return held.value;
  throw cannotStart(`${placeOf(config, name)} contains ${held.detail}`, isAwaited({ kind: 'read', text }));
}

/** Fails if OpenSSL rejects a short key or an outdated signature algorithm. */
function contextOf(pems: Pems, certPlace: string): SecureContext {
  try {
    return createSecureContext(pems);
  } catch (error) {
    throw cannotStart(`cannot use ${certPlace}: ${reasonOf(error)}`, false);
  }
}

/**
 * Runs an in-memory TLS handshake with the node's credentials on both sides. Returns the reason if either side rejects
 * the certificate, such as an unknown CA, a missing intermediate or the wrong key usage.
 */
function faultOfHandshake(pems: Pems): Promise<string | undefined> {
  return new Promise((resolve) => {
    const [near, far] = duplexPair();
    const end = (fault: string | undefined): void => {
      resolve(fault);
      near.destroy();
      far.destroy();
    };
    // Only a TLS server reports whether it would accept the client. This server never listens on a port.
    const server = createServer({ ...pems, requestCert: true, rejectUnauthorized: false });
    server.on('secureConnection', (socket: TLSSocket) => {
      socket.on('error', () => undefined);
      end(socket.authorized ? undefined : certificateFault(String(socket.authorizationError)));
    });
    server.on('tlsClientError', (error) => end(certificateFault(error)));
    server.emit('connection', far);
    // Skip the host name check. Peers do that when they dial.
    const client = connect({ ...pems, socket: near, rejectUnauthorized: true, checkServerIdentity: () => undefined });
    client.on('error', (error) => end(certificateFault(error)));
  });
}
