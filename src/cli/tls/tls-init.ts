import { existsSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { normaliseHost } from '../../basics/address.js';
import { printable } from '../../basics/text.js';
import { itemsOf } from '../../config/value-types.js';
import { withPemAdvice } from '../../network/tls/pem.js';
import { unwritable } from '../../omega/ports.js';
import { makeDirectory, type NewFile, writeNew } from '../../runtime/file-writes.js';
import { platformCode } from '../../runtime/platform-code.js';
import { quoted, readTextFile, reasonOf } from '../../runtime/text.js';
import { EXIT, fail, usageError } from '../errors.js';
import type { CliIo } from '../io.js';
import { Authority, DAY_MS, type Pems } from './authority.js';

export interface TlsFlags {
  readonly nodes: string;
  readonly out: string;
  readonly caDir?: string;
  readonly days: number;
}

/** The paths of a certificate and its key. */
interface CertificatePaths {
  readonly cert: string;
  readonly key: string;
}

/** Windows allows neither `:` nor `*` in file names. */
function placeOf(directory: string, name: string): CertificatePaths {
  const path = join(directory, name.replace(/[:*]/g, '_'));
  return { cert: `${path}.crt`, key: `${path}.key` };
}

/** `tls init`: writes a private CA and node certificates to new files, and prints the flags for each node. */
export async function runTlsInit(io: CliIo, { nodes, out, caDir, days }: TlsFlags): Promise<number> {
  const named = itemsOf(nodes).map(namesOf);
  if (named.length === 0) throw usageError('--nodes requires at least one host');
  const caPlace = placeOf(caDir ?? out, 'ca');
  const places = named.map(([first]) => placeOf(out, first));
  refuseTaken(caDir === undefined ? [caPlace, ...places] : places, caPlace, out);

  const nowMs = Date.now();
  const authority = caDir === undefined ? await Authority.create(nowMs) : await readAuthority(caPlace);
  const mostDays = Math.floor((authority.expiresMs - nowMs) / DAY_MS);
  if (days > mostDays)
    throw usageError(`--days must be at most ${Math.max(0, mostDays)}, or the certificates would outlive the CA`);
  const issued = await Promise.all(named.map((names) => authority.issue(names, nowMs, days)));
  const files = places.flatMap((place, index) => filesOf(place, issued[index] as Pems));
  try {
    await makeDirectory(out);
    await writeNew(caDir === undefined ? [...filesOf(caPlace, authority.pems), ...files] : files);
  } catch (error) {
    return fail(io, unwritable(`--out ${quoted(out)}`, platformCode(error)));
  }

  const lines = places.flatMap(({ cert, key }, index) => [
    `${named[index]?.[0]} needs these flags:`,
    `  --tls-cert-file ${wordOf(cert)}`,
    `  --tls-key-file ${wordOf(key)}`,
    `  --tls-ca-file ${wordOf(caPlace.cert)}`,
  ]);
  await io.stdout.write(lines.map((line) => `${printable(line)}\n`).join(''));
  return EXIT.ok;
}

/** Quotes a path that contains whitespace. Double quotes work in every shell. */
function wordOf(path: string): string {
  return /\s/.test(path) ? `"${path}"` : path;
}

/** Splits a `--nodes` item into the node's names, which are separated by `+`. */
function namesOf(item: string): readonly [string, ...string[]] {
  const [first = '', ...others] = item.split('+').map((text) => {
    if (text.includes('*')) return wildcardOf(text.trim());
    const host = normaliseHost(text.trim());
    if (host !== undefined) return host;
    throw usageError(`--nodes: invalid host ${quoted(text)}; expected a host name or IP address without a port`);
  });
  return [first, ...others];
}

/** Checks a wildcard name. Node.js and OpenSSL match a wildcard only if at least two labels follow it. */
function wildcardOf(text: string): string {
  const domain = text.startsWith('*.') ? normaliseHost(text.slice(2)) : undefined;
  if (domain !== undefined && isIP(domain) === 0 && /\../.test(domain)) return `*.${domain}`;
  throw usageError(
    `--nodes: invalid wildcard ${quoted(text)}; expected *. followed by at least two labels, such as *.example.org`,
  );
}

/** Throws if any output file already exists, because it may be the only copy of a key. */
function refuseTaken(places: readonly CertificatePaths[], caPlace: CertificatePaths, out: string): void {
  const paths = places.flatMap(({ cert, key }) => [cert, key]);
  const repeated = paths.find((path, index) => paths.indexOf(path) !== index);
  if (repeated !== undefined) throw usageError(`two certificates would both be written to ${quoted(repeated)}`);
  const taken = paths.find((path) => existsSync(path));
  if (taken === undefined) return;
  const isCa = taken === caPlace.cert || taken === caPlace.key;
  const help = isCa
    ? `use --ca-dir ${printable(out)} to add nodes to this CA, or choose another --out`
    : 'choose another --out';
  throw usageError(`refusing to overwrite ${quoted(taken)}; ${help}`);
}

async function readAuthority({ cert, key }: CertificatePaths): Promise<Authority> {
  try {
    return await Authority.read({ cert: readTextFile(cert), key: readTextFile(key) });
  } catch (error) {
    throw usageError(`--ca-dir: cannot load ${quoted(cert)} and ${quoted(key)}: ${withPemAdvice(reasonOf(error))}`);
  }
}

function filesOf({ cert, key }: CertificatePaths, pems: Pems): readonly NewFile[] {
  return [
    { path: key, text: pems.key, mode: 0o600 },
    { path: cert, text: pems.cert, mode: 0o644 },
  ];
}
