import { printable } from '../../basics/text.js';

const OTHER_CA =
  'the certificate was issued by another CA, or an intermediate certificate must be appended to the certificate file';

/**
 * Readable explanations for OpenSSL error codes. `refusalFor` classifies them by the phrases "certificate", "speaks
 * HTTPS" and "not speak TLS", so keep those.
 */
const MEANINGS: Readonly<Record<string, string>> = {
  CERT_HAS_EXPIRED: 'the certificate has expired',
  CERT_NOT_YET_VALID: 'the certificate is not valid yet; check the clocks of both machines',
  DEPTH_ZERO_SELF_SIGNED_CERT: 'the certificate is self-signed and not trusted',
  INVALID_PURPOSE: 'the certificate must allow both server and client authentication',
  SELF_SIGNED_CERT_IN_CHAIN: 'the certificate was issued by another CA',
  UNABLE_TO_GET_ISSUER_CERT: "the CA file contains the certificate's issuer but not its root CA; add the root",
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: OTHER_CA,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: OTHER_CA,
  ERR_SSL_HTTP_REQUEST: 'the client sent plain HTTP, as upstream nodes do, but this port speaks HTTPS',
  ERR_SSL_WRONG_VERSION_NUMBER: 'the server does not speak TLS',
  ERR_SSL_PACKET_LENGTH_TOO_LONG: 'the server does not speak TLS',
  ERR_SSL_TLSV1_ALERT_UNKNOWN_CA: "the peer does not trust the CA of this node's certificate",
  ERR_SSL_SSLV3_ALERT_CERTIFICATE_EXPIRED: "the peer rejected this node's certificate as expired",
};

/** Matches the certificate and TLS error codes of OpenSSL and Node.js, but not socket errors or timeouts. */
const TLS_CODE =
  /^(?:ERR_SSL|ERR_TLS|CERT_|CRL_|DEPTH_|ERROR_IN_CERT|HOSTNAME_|INVALID_|PATH_LENGTH|SELF_SIGNED|UNABLE_)/;

/** Extracts the OpenSSL reason from the message of a generic `EPROTO` error. */
const NAMED_FAULT = /:SSL routines:[^:]*:([^:]+):/;

/**
 * Returns the TLS error code, or `undefined` for other errors. If a write was waiting for the handshake, Node.js
 * reports only `EPROTO`.
 */
function tlsCodeOf(error: unknown): string | undefined {
  if (!(error instanceof Error && 'code' in error && typeof error.code === 'string')) return undefined;
  const [, name] = (error.code === 'EPROTO' && NAMED_FAULT.exec(error.message)) || [];
  const code = name === undefined ? error.code : `ERR_SSL_${name.toUpperCase().replaceAll(' ', '_')}`;
  return TLS_CODE.test(code) ? code : undefined;
}

/** Whether a connection failed because of TLS. */
export function isTlsFault(error: unknown): error is Error & { readonly code: string } {
  return tlsCodeOf(error) !== undefined;
}

/** Whether a connection failed because the peer's certificate isn't signed by a trusted CA. */
export function isUntrusted(error: unknown): boolean {
  return /SELF_SIGNED|^UNABLE_/.test(tlsCodeOf(error) ?? '');
}

/** Whether the server may have missed a client certificate. Before TLS 1.3, there is no specific alert for that. */
export function mayWantCertificate(error: unknown): boolean {
  return /ALERT_(CERTIFICATE_REQUIRED|BAD_CERTIFICATE|HANDSHAKE_FAILURE)$/.test(tlsCodeOf(error) ?? '');
}

/** Explains why a certificate or handshake was rejected, given the error or its code. */
export function certificateFault(error: Error | string): string {
  const code = typeof error === 'string' ? error : (tlsCodeOf(error) ?? '');
  const text = typeof error === 'string' ? error : error.message;
  return MEANINGS[code] ?? printable(text.split('\n', 1)[0] ?? '').slice(0, 300);
}
