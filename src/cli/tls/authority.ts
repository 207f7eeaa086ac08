// x509 depends on tsyringe, which needs this polyfill on the global object.
import { usageError } from '../errors.js';
import 'reflect-metadata';
import { createPrivateKey, KeyObject, X509Certificate as NodeCertificate, webcrypto } from 'node:crypto';
import { isIP } from 'node:net';
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  type JsonGeneralName,
  KeyUsageFlags,
  KeyUsagesExtension,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
} from '@peculiar/x509';

const KEYS = { name: 'ECDSA', namedCurve: 'P-256' };
const SIGNATURE = { name: 'ECDSA', hash: 'SHA-256' };

export const DAY_MS: number = 24 * 60 * 60 * 1000;
const CA_DAYS = 3653;
/** Certificates are backdated by this much, in case a node's clock is behind. */
const SKEW_MS = 60 * 60 * 1000;

/** Added to every certificate, so that local clients can connect to the node. */
const LOOPBACK_NAMES = ['localhost', '127.0.0.1', '::1'];

/** A certificate and its private key, in PEM. */
export interface Pems {
  readonly cert: string;
  readonly key: string;
}

/** A private CA that issues node certificates. */
export class Authority {
  readonly pems: Pems;
  readonly #cert: X509Certificate;
  readonly #key: webcrypto.CryptoKey;

  static async create(nowMs: number): Promise<Authority> {
    const keys = await newKeys();
    const cert = await X509CertificateGenerator.createSelfSigned({
      name: [{ CN: ['repram CA'] }],
      notBefore: new Date(nowMs - SKEW_MS),
      notAfter: new Date(nowMs + CA_DAYS * DAY_MS),
      signingAlgorithm: SIGNATURE,
      keys,
      extensions: [
        new BasicConstraintsExtension(true, 0, true),
        new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
        await SubjectKeyIdentifierExtension.create(keys.publicKey),
      ],
    });
    return new Authority(cert, keys.privateKey);
  }

  /**
   * Loads an existing CA.
   *
   * @throws RepramError `BAD_USAGE` unless the CA was made by `create`. The error never includes key material.
   */
  static async read({ cert, key }: Pems): Promise<Authority> {
    try {
      const privateKey = createPrivateKey(key);
      const certificate = new NodeCertificate(cert);
      if (certificate.ca && certificate.checkPrivateKey(privateKey)) {
        const der = privateKey.export({ type: 'pkcs8', format: 'der' });
        const signingKey = await webcrypto.subtle.importKey('pkcs8', der, KEYS, true, ['sign']);
        return new Authority(new X509Certificate(cert), signingKey);
      }
    } catch {
      // Drop the original error, which could reveal details of the key.
    }
    throw usageError('not a CA certificate and key created by this command');
  }

  private constructor(cert: X509Certificate, key: webcrypto.CryptoKey) {
    this.#cert = cert;
    this.#key = key;
    this.pems = { cert: pemOf(cert), key: keyPemOf(key) };
  }

  get expiresMs(): number {
    return this.#cert.notAfter.getTime();
  }

  /** Issues a server and client certificate for a node with these host names and IP addresses. */
  async issue(names: readonly string[], nowMs: number, days: number): Promise<Pems> {
    const keys = await newKeys();
    const [first = ''] = names;
    const all = [...new Set([...names, ...LOOPBACK_NAMES])];
    const cert = await X509CertificateGenerator.create({
      // The common name is limited to 64 characters (RFC 5280). Truncating is safe, because clients check the
      // alternative names.
      subject: [{ CN: [first.slice(0, 64)] }],
      issuer: this.#cert.subjectName.toJSON(),
      notBefore: new Date(nowMs - SKEW_MS),
      notAfter: new Date(nowMs + days * DAY_MS),
      signingAlgorithm: SIGNATURE,
      signingKey: this.#key,
      publicKey: keys.publicKey,
      extensions: [
        new BasicConstraintsExtension(false, undefined, true),
        new KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
        new ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth, ExtendedKeyUsage.clientAuth]),
        new SubjectAlternativeNameExtension(all.map(generalName)),
        await SubjectKeyIdentifierExtension.create(keys.publicKey),
        await AuthorityKeyIdentifierExtension.create(this.#cert),
      ],
    });
    return { cert: pemOf(cert), key: keyPemOf(keys.privateKey) };
  }
}

function newKeys(): Promise<webcrypto.CryptoKeyPair> {
  return webcrypto.subtle.generateKey(KEYS, true, ['sign', 'verify']);
}

function generalName(value: string): JsonGeneralName {
  return { type: isIP(value) === 0 ? 'dns' : 'ip', value };
}

function pemOf(cert: X509Certificate): string {
  return `${cert.toString('pem').trim()}\n`;
}

function keyPemOf(key: webcrypto.CryptoKey): string {
  return KeyObject.from(key).export({ type: 'pkcs8', format: 'pem' }).toString();
}
