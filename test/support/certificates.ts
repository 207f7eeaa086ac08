import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** A node's TLS options. */
export interface TlsFiles {
  readonly tlsCertFile: string;
  readonly tlsKeyFile: string;
  readonly tlsCaFile: string;
}

const NEW_KEY = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes'];
/** Python 3.13 and later reject a CA without this extension. */
const CA_USAGE = ['-addext', 'keyUsage=critical,keyCertSign,cRLSign'];

/** Test CAs and their certificates, in a temporary directory. Requires `openssl`. */
export class Certificates {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'repram-tls-'));

  constructor(...cas: readonly string[]) {
    for (const ca of cas) {
      const files = ['-keyout', this.path(`${ca}.key`), '-out', this.path(`${ca}.pem`)];
      openssl('req', '-x509', ...NEW_KEY, ...CA_USAGE, '-subj', `/CN=${ca}`, '-days', '30', ...files);
    }
  }

  path(file: string): string {
    return join(this.directory, file);
  }

  read(file: string): string {
    return readFileSync(this.path(file), 'utf8');
  }

  /** Issues a node certificate signed by `ca`. Pass `days: -1` for an expired certificate. */
  issue(ca: string, name: string, { names = 'IP:127.0.0.1', days = 10 } = {}): TlsFiles {
    const [cert, key, request, extensions] = ['pem', 'key', 'csr', 'ext'].map((end) => this.path(`${name}.${end}`)) as [
      string,
      string,
      string,
      string,
    ];
    openssl('req', '-new', ...NEW_KEY, '-subj', `/CN=${name}`, '-keyout', key, '-out', request);
    writeFileSync(extensions, `subjectAltName=${names}\n`);
    const signer = ['-CA', this.path(`${ca}.pem`), '-CAkey', this.path(`${ca}.key`), '-CAcreateserial'];
    openssl('x509', '-req', '-in', request, ...signer, '-days', String(days), '-extfile', extensions, '-out', cert);
    return { tlsCertFile: cert, tlsKeyFile: key, tlsCaFile: this.path(`${ca}.pem`) };
  }

  remove(): void {
    rmSync(this.directory, { recursive: true });
  }
}

function openssl(...args: readonly string[]): void {
  execFileSync('openssl', args, { stdio: 'pipe' });
}
