import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { orElse } from '../../basics/error.js';
import { accept, NOT_TEXT, type Parsed, quoted, refuse } from '../../runtime/text.js';

const BEGIN = /-{0,5}BEGIN (?:TRUSTED |X509 )?CERTIFICATE-+/;
const END = /-{0,5}END (?:TRUSTED |X509 )?CERTIFICATE-+/;
const BASE64 = /^[A-Za-z\d+/]+=*$/;

const COPY_AGAIN = 'copy it again, including the BEGIN and END lines';

export type Certificates = readonly [X509Certificate, ...X509Certificate[]];

/**
 * Parses every certificate in a PEM text. OpenSSL would silently skip everything after a corrupt one. An error detail
 * completes the sentence "FILE contains …" and never quotes the data.
 */
export function certificatesIn(text: string, path: string): Parsed<Certificates> {
  const blocks = unfolded(text).split(END);
  if (!BEGIN.test(blocks.at(-1) ?? '')) blocks.pop();
  const certificates: X509Certificate[] = [];
  for (const [index, block] of blocks.entries()) {
    const certificate = certificateIn(block);
    if (certificate === undefined) {
      const before = blocks.slice(0, index).join('') + block.split(BEGIN, 1)[0];
      const place = `number ${index + 1}, at line ${before.split('\n').length}`;
      return refuse(`an unreadable certificate (${place}); ${COPY_AGAIN}`);
    }
    certificates.push(certificate);
  }
  const [first, ...others] = certificates;
  if (first !== undefined) return accept([first, ...others]);
  const help = /BEGIN PKCS7-/.test(text) ? `; convert it with: ${commandToPem('pkcs7 -print_certs', path)}` : '';
  return refuse(`no PEM certificate${whatElse(text)}${help}`);
}

/**
 * Parses the private key in a PEM text. An error detail completes the sentence "FILE contains …" and never quotes the
 * data.
 */
export function privateKeyIn(text: string, path: string): Parsed<KeyObject> {
  if (/BEGIN ENCRYPTED PRIVATE KEY-|^Proc-Type:.*ENCRYPTED/m.test(text)) {
    return refuse(`an encrypted key; remove the password with: ${commandToPem('pkey', path)}`);
  }
  try {
    return accept(createPrivateKey(unfolded(text)));
  } catch {
    return refuse(
      /BEGIN (?:RSA |EC )?PRIVATE KEY-/.test(text)
        ? `an unreadable private key; ${COPY_AGAIN}`
        : `no PEM private key${whatElse(text)}`,
    );
  }
}

/** Corrects the advice in the reason why a TLS file couldn't be read. Saving a binary file as UTF-8 wouldn't help. */
export function withPemAdvice(reason: string): string {
  return reason.replace(NOT_TEXT, 'not PEM text; if it is DER or PKCS #12, convert it to PEM with openssl');
}

/** Returns the OpenSSL command that converts a certificate or key file to plain PEM. */
function commandToPem(command: string, path: string): string {
  // Use a placeholder if the path contains characters that a shell or terminal would interpret.
  const name = /^[\w.:/\\@+-]+$/.test(path) ? path : 'FILE';
  return `openssl ${command} -in ${name} -out ${name}.pem`;
}

/** Repairs PEM that was copied from YAML (indented lines) or JSON (escaped newlines). */
function unfolded(text: string): string {
  return text.replace(/(?:\\r)?\\n|\r\n?/g, '\n').replace(/^[ \t]+/gm, '');
}

/** Parses the certificate in a block whose END line has been removed. */
function certificateIn(text: string): X509Certificate | undefined {
  const [, body = '', ...others] = text.split(BEGIN);
  const base64 = body.replace(/\s/g, '');
  if (others.length > 0 || !BASE64.test(base64)) return undefined;
  return orElse(() => new X509Certificate(Buffer.from(base64, 'base64')), undefined);
}

/** Names the first PEM label in the text, for an error message. */
function whatElse(text: string): string {
  const [, label] = /-----BEGIN ([A-Z\d ]{1,40})-----/.exec(text) ?? [];
  return label === undefined ? '' : ` (found ${quoted(label)})`;
}
