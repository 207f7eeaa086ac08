import { X509Certificate } from 'node:crypto';
import tls, { type PeerCertificate } from 'node:tls';
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { checkServerIdentity } from '../../../src/client/server-identity.js';
import { Certificates } from '../../support/certificates.js';

let cert: PeerCertificate;
beforeAll(async () => {
  const certificates = await Certificates.create('ca');
  await certificates.issue('ca', 'node', { names: ['fd00::3', '10.0.0.1', 'a.test'] });
  cert = new X509Certificate(certificates.read('node.pem')).toLegacyObject();
  certificates.remove();
});

test.each([false, true])("only a certificate's own names match (with the bug in Node.js: %s)", (hasBug) => {
  const builtIn = tls.checkServerIdentity;
  const spy = vi.spyOn(tls, 'checkServerIdentity');
  onTestFinished(() => spy.mockRestore());
  if (hasBug) spy.mockImplementation((host, given) => builtIn(host.includes(':') ? '' : host, given));
  for (const host of ['fd00::3', 'FD00:0:0:0:0:0:0:3', '10.0.0.1', 'a.test'])
    expect(checkServerIdentity(host, cert), host).toBeUndefined();
  for (const host of ['fd00::4', 'fd00::4%eth0', '::1', '::ffff:10.0.0.1', '10.0.0.2', 'b.test'])
    expect(checkServerIdentity(host, cert), host).toMatchObject({ code: 'ERR_TLS_CERT_ALTNAME_INVALID' });
});
