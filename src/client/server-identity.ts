// Node.js 22.23.0 to 22.23.3, 24.17, 24.18, 26.4 and 26.5 never match an IPv6 address against a certificate
// (nodejs/node#64144). Every TLS connection that verifies a name passes this file's `checkServerIdentity`.
// The built-in modules load on first use, since most commands need no TLS.

/** The part of Node.js's `PeerCertificate` that we read. */
interface Certificate {
  readonly raw?: Uint8Array;
  readonly subjectaltname?: string | undefined;
}

const LOOPBACK_CERTIFICATE = { subject: {}, subjectaltname: 'IP Address:0:0:0:0:0:0:0:1' } as const;

function builtInCheck(host: string, cert: Certificate): Error | undefined {
  const tls = process.getBuiltinModule('node:tls');
  return tls.checkServerIdentity(host, cert as Parameters<typeof tls.checkServerIdentity>[1]);
}

export function hasIpv6Bug(): boolean {
  return builtInCheck('::1', LOOPBACK_CERTIFICATE) !== undefined;
}

/** Like `tls.checkServerIdentity`. If Node.js has the bug, OpenSSL matches IPv6 addresses instead. */
export function checkServerIdentity(host: string, cert: Certificate): Error | undefined {
  if (!process.getBuiltinModule('node:net').isIPv6(host) || !hasIpv6Bug()) return builtInCheck(host, cert);
  const { X509Certificate } = process.getBuiltinModule('node:crypto');
  // Certificates have no zones, such as `%eth0`.
  if (cert.raw && new X509Certificate(cert.raw).checkIP(host.replace(/%.*/, ''))) return undefined;
  const reason = `IP: ${host} is not in the cert's list: ${cert.subjectaltname ?? ''}`;
  const error = new Error(`Hostname/IP does not match certificate's altnames: ${reason}`);
  return Object.assign(error, { code: 'ERR_TLS_CERT_ALTNAME_INVALID', reason, host, cert });
}
