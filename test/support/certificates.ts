// x509 depends on tsyringe, which needs this polyfill on the global object.
import 'reflect-metadata';
import { KeyObject, webcrypto } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  type Extension,
  KeyUsageFlags,
  KeyUsagesExtension,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509CertificateGenerator,
} from '@peculiar/x509';

/** A node's TLS options. */
export interface TlsFiles {
  readonly tlsCertFile: string;
  readonly tlsKeyFile: string;
  readonly tlsCaFile: string;
}

const DAY_MS = 24 * 60 * 60 * 1000;
const CA_DAYS = 30;
const CA_EXTENSIONS = [
  new BasicConstraintsExtension(true, undefined, true),
  // Python 3.13 and later reject a CA without this extension.
  new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
];

/** Test CAs and their certificates, as `<name>.pem` and `<name>.key` in a temporary directory. */
export class Certificates {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'repram-tls-'));
  readonly #keys = new Map<string, webcrypto.CryptoKeyPair>();

  /** Creates a self-signed CA for each name. */
  static async create(...cas: readonly string[]): Promise<Certificates> {
    const certificates = new Certificates();
    for (const ca of cas) await certificates.#write(ca, ca, CA_DAYS, CA_EXTENSIONS);
    return certificates;
  }

  private constructor() {}

  path(file: string): string {
    return join(this.directory, file);
  }

  read(file: string): string {
    return readFileSync(this.path(file), 'utf8');
  }

  /** Issues a certificate signed by `ca`. Pass `days: -1` for an expired certificate, and `isCa` for an intermediate. */
  async issue(ca: string, name: string, { names = ['127.0.0.1'], days = 10, isCa = false } = {}): Promise<TlsFiles> {
    const hosts = new SubjectAlternativeNameExtension(
      names.map((value) => ({ type: isIP(value) ? 'ip' : 'dns', value })),
    );
    await this.#write(ca, name, days, isCa ? CA_EXTENSIONS : [hosts]);
    return {
      tlsCertFile: this.path(`${name}.pem`),
      tlsKeyFile: this.path(`${name}.key`),
      tlsCaFile: this.path(`${ca}.pem`),
    };
  }

  remove(): void {
    rmSync(this.directory, { recursive: true });
  }

  async #write(ca: string, name: string, days: number, extensions: readonly Extension[]): Promise<void> {
    const keys = await webcrypto.subtle.generateKey({ name: 'ECDSA', namedCurve: 'P-256' }, true, ['sign', 'verify']);
    this.#keys.set(name, keys);
    const signer = this.#keys.get(ca);
    if (signer === undefined) throw new Error(`there is no CA named ${ca}`);
    const expiresMs = Date.now() + days * DAY_MS;
    const cert = await X509CertificateGenerator.create({
      subject: [{ CN: [name] }],
      issuer: [{ CN: [ca] }],
      notBefore: new Date(Math.min(Date.now(), expiresMs - DAY_MS)),
      notAfter: new Date(expiresMs),
      signingAlgorithm: { name: 'ECDSA', hash: 'SHA-256' },
      signingKey: signer.privateKey,
      publicKey: keys.publicKey,
      extensions: [
        ...extensions,
        await SubjectKeyIdentifierExtension.create(keys.publicKey),
        await AuthorityKeyIdentifierExtension.create(signer.publicKey),
      ],
    });
    const key = KeyObject.from(keys.privateKey).export({ type: 'pkcs8', format: 'pem' });
    writeFileSync(this.path(`${name}.pem`), `${cert.toString('pem').trim()}\n`);
    writeFileSync(this.path(`${name}.key`), key, { mode: 0o600 });
  }
}
