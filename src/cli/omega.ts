import { randomBytes } from 'node:crypto';
import { dirname } from 'node:path';
import type { RootListStatus } from '../api/client/answers.js';
import { formatHostPort, type HostPort } from '../basics/address.js';
import { RepramError } from '../basics/error.js';
import { collectPublicKeys, publicKeyList } from '../config/omega-types.js';
import { variableText } from '../config/variables.js';
import { cachePaths, systemFiles } from '../host/data-dir/files.js';
import { DnsServer, LIST_PATH, ListServer, SEGMENT_BYTES, segmentsOf, Zone } from '../host/omega-io/dns-publisher.js';
import { ed25519, Signer, type SigningOptions, signNow } from '../host/omega-io/signing.js';
import { lineOfCacheFile, MAX_CACHE_FILE_BYTES } from '../omega/cache.js';
import {
  FAULT_TEXT,
  formatPrivateKey,
  formatPublicKey,
  type OmegaFault,
  parsePublicKey,
  parseRootList,
  ROOT_LIST_VERSION,
  RootListVerifier,
  rootsOf,
  SKEW_MS,
} from '../omega/root-list.js';
import { linesOf, MAX_DOCUMENT_BYTES, pointerName } from '../omega/sources.js';
import { makeDirectory, writeNew } from '../runtime/file-writes.js';
import { platformCode } from '../runtime/platform-code.js';
import { systemClock } from '../runtime/system-clock.js';
import { counted, decodeText, quoted, readTextFile, unixTimeText } from '../runtime/text.js';
import { clientsOf, reach } from './api-clients.js';
import { type ClientFlags, print } from './client-options.js';
import { EXIT, fail, usageError } from './errors.js';
import { type CliIo, endSoon, readInput, say } from './io.js';
import { firstSignal } from './process-io.js';
import { isWritten } from './values/secret.js';

/** Flags that set the trusted public keys. */
interface TrustFlags {
  readonly pubkey?: string;
  readonly pubkeyFile?: string;
}

const KEY_VARIABLE = 'REPRAM_OMEGA_PUBKEY';
const FILE_VARIABLE = 'REPRAM_OMEGA_PUBKEY_FILE';

/**
 * Creates a verifier from the key flags, falling back to the node's environment variables. Returns `undefined` if no
 * keys are set.
 */
function verifierOf(io: CliIo, flags: TrustFlags): RootListVerifier | undefined {
  const isFlagGiven = flags.pubkey !== undefined || flags.pubkeyFile !== undefined;
  const text = isFlagGiven ? flags.pubkey : variableText(io.env, KEY_VARIABLE);
  const path = (isFlagGiven ? flags.pubkeyFile : variableText(io.env, FILE_VARIABLE)) || undefined;
  const parsedFlag = publicKeyList.parse(text ?? '');
  if (!parsedFlag.ok) throw usageError(`invalid public key: ${parsedFlag.detail ?? 'wrong format'}`);
  const { keys, problems } = collectPublicKeys(parsedFlag.value, path, 'public key file', readTextFile);
  const [problem] = problems;
  if (problem !== undefined) throw usageError(problem);
  const parsed = keys.map((key) => {
    const bytes = parsePublicKey(key, ed25519);
    if (bytes === undefined) throw usageError(`${quoted(key)} is not an Ed25519 public key`);
    return bytes;
  });
  return parsed.length === 0 ? undefined : new RootListVerifier(ed25519, parsed);
}

export interface ShowFlags extends TrustFlags, ClientFlags {
  readonly cacheDir?: string;
}

/** `omega show --url`: prints the root list of a running node. */
async function showNode(io: CliIo, flags: ShowFlags): Promise<number> {
  refuseCacheFlags(flags);
  const { answer, clients } = await reach(io, clientsOf(io, flags), (client) => client.status());
  const { node_id: nodeId, omega } = answer;
  if (omega === undefined)
    return fail(io, `${clients[0].url} has no signed root list: either none is configured, or it is an upstream node`);
  return print(io, flags, omega, undefined, rowsOf(nodeId, omega));
}

function refuseCacheFlags({ cacheDir, pubkey, pubkeyFile }: ShowFlags): void {
  const cacheFlags = { '--cache-dir': cacheDir, '--pubkey': pubkey, '--pubkey-file': pubkeyFile };
  const [flag] = Object.entries(cacheFlags).find(([, value]) => value !== undefined) ?? [];
  if (flag === undefined) return;
  throw usageError(`--url cannot be combined with ${flag}: a running node verifies its own list`);
}

function rowsOf(nodeId: string, omega: RootListStatus): readonly (readonly string[])[] {
  const { list, last_refresh_unix_seconds: refreshedS, last_failure: failure } = omega;
  return [
    ['node', nodeId],
    ['state', omega.state],
    ...(list === undefined
      ? []
      : [
          ['expires', unixTimeText(list.expires_unix_seconds)],
          ['signed by', list.key],
        ]),
    ...(list?.nodes ?? []).map((root) => ['root', root]),
    ['is a root', omega.root ? 'yes' : 'no'],
    ...omega.trusted_keys.map((key) => ['trusts', key]),
    ['refreshed', refreshedS === 0 ? 'never' : unixTimeText(refreshedS)],
    ...(failure === undefined ? [] : [['failure', `${failure.source}: ${explained(failure.code)}`]]),
  ];
}

/** A newer node may report codes that this version does not know. */
function explained(code: string): string {
  return Object.hasOwn(FAULT_TEXT, code) ? `${code}: ${FAULT_TEXT[code as OmegaFault]}` : code;
}

/** A cache file's contents, and whether a node starting now would accept it. */
interface Shown {
  readonly path: string;
  readonly verdict: string;
  readonly expires: string;
  readonly roots: readonly string[];
}

/** `omega show`: prints the root lists in the local cache, and verifies them if keys are set. */
export async function runShow(io: CliIo, flags: ShowFlags): Promise<number> {
  if (flags.url !== undefined) return showNode(io, flags);
  if (flags.caFile !== undefined)
    throw usageError('--ca-file needs --url; without --url, this command reads the local cache');
  const verifier = verifierOf(io, flags);
  const cacheDir = flags.cacheDir ?? (variableText(io.env, 'REPRAM_CACHE_DIR') || undefined);
  const paths = cachePaths({ cacheDir });
  const shown: Shown[] = [];
  for (const path of paths) {
    const file = await systemFiles.read(path, MAX_CACHE_FILE_BYTES);
    if (file.kind === 'failed') {
      if (file.reason !== 'ENOENT') await say(io, `cannot read ${quoted(path)}: ${file.reason}`);
      continue;
    }
    shown.push(show(path, lineOfCacheFile(file.text), verifier));
  }
  if (shown.length === 0)
    return fail(io, `no cached root list found in ${paths.map((path) => quoted(path)).join(' or ')}`);
  const rows = shown.flatMap(({ path, verdict, expires, roots }) => [
    ['file', path],
    ['verdict', verdict],
    ['expires', expires],
    ...roots.map((root) => ['root', root]),
  ]);
  return print(io, flags, shown, undefined, rows);
}

function show(path: string, line: string | undefined, verifier: RootListVerifier | undefined): Shown {
  const parsed = parseRootList(line ?? '');
  if (line === undefined || !parsed.ok) {
    return { path, verdict: parsed.ok ? 'MALFORMED' : parsed.code, expires: '', roots: [] };
  }
  const verdict = verifier === undefined ? 'not verified: pass --pubkey' : verdictOf(line, verifier);
  return {
    path,
    verdict,
    expires: unixTimeText(parsed.list.expiresS),
    roots: rootsOf(parsed.list).map(formatHostPort),
  };
}

function verdictOf(line: string, verifier: RootListVerifier): string {
  // Allow the same grace period after expiry as a node does when it reads its cache.
  const verdict = verifier.verify(line, systemClock.nowMs() - SKEW_MS);
  return verdict.ok ? `good, signed by ${verdict.list.key}` : explained(verdict.code);
}

/** Flags shared by `sign` and `serve`. */
interface SigningFlags {
  readonly keyFile: string;
  readonly nodes?: string;
  readonly nodesFile?: string;
  /** In seconds. */
  readonly lifetime: number;
  readonly listVersion: string;
}

function signingOptions({ keyFile, nodes, nodesFile, lifetime, listVersion }: SigningFlags): SigningOptions {
  if ((nodes === undefined) === (nodesFile === undefined))
    throw usageError('specify exactly one of --nodes and --nodes-file');
  const source = nodes === undefined ? { file: nodesFile ?? '' } : { text: nodes };
  return { keyFile, nodes: source, lifetimeS: lifetime, version: listVersion };
}

export interface KeygenFlags {
  readonly out: string;
}

/** `omega keygen`: writes a new private key to a file and prints the public key. Never overwrites a file. */
export async function runKeygen(io: CliIo, { out }: KeygenFlags): Promise<number> {
  const seed = randomBytes(32);
  const keys = { seed, publicKey: ed25519.publicKeyOf(seed) };
  const file = { path: out, text: formatPrivateKey(keys), mode: 0o600 };
  const writing = makeDirectory(dirname(out)).then(() => writeNew([file]));
  if (!(await isWritten(io, out, 'key', writing))) return EXIT.failure;
  await io.stdout.write(`${formatPublicKey(keys.publicKey)}\n`);
  await say(io, `wrote the private key to ${quoted(out)}; keep it off the nodes and store a backup offline`);
  await say(io, 'printed the public key to stdout; pass it to every node with --omega-pubkey');
  return EXIT.ok;
}

export interface SignFlags extends SigningFlags {
  readonly domain: string;
}

/** Above this TXT record size, resolvers switch to TCP, which some firewalls block. */
const UDP_BYTES = 1100;

/** `omega sign`: prints the signed list to stdout and publishing instructions to stderr. */
export async function runSign(io: CliIo, flags: SignFlags): Promise<number> {
  const signed = await signNow(systemClock, systemFiles, signingOptions(flags));
  if (!signed.ok) return fail(io, signed.reason);
  const { line, list, keys } = signed;
  await io.stdout.write(`${line}\n`);
  if (list.version !== ROOT_LIST_VERSION) {
    await say(io, `warning: nodes of this release only accept list version ${ROOT_LIST_VERSION}`);
  }
  for (const warning of lengthWarnings(line)) await say(io, `warning: ${warning}`);
  await io.stderr.write(checklist(line, list.expiresS, flags));
  await say(io, `signed by ${formatPublicKey(keys.publicKey)}: every node must trust this key`);
  return EXIT.ok;
}

function lengthWarnings(line: string): readonly string[] {
  const bytes = Buffer.byteLength(line);
  if (bytes <= SEGMENT_BYTES) return [];
  const segments = segmentsOf(line).length;
  return [
    `the TXT value is ${bytes} bytes, but a DNS string is limited to ${SEGMENT_BYTES}; publish it as ONE record of ${segments} ` +
      'strings as shown below, and check that your DNS provider does not truncate it or split it into several records',
    ...(bytes > UDP_BYTES ? ['the TXT value is so long that resolvers must fetch it over TCP; list fewer nodes'] : []),
  ];
}

function checklist(line: string, expiresS: number, { domain, lifetime }: SignFlags): string {
  const list = `_roots.${domain}`;
  const value = segmentsOf(line)
    .map((segment) => `"${segment}"`)
    .join(' ');
  return [
    'To publish:',
    `  1. ${pointerName(domain)}. TXT "omega=${list}" (once; keep its TTL at 300 or less)`,
    `  2. ${list}. TXT ${value}`,
    '     or publish the list in the file or at the URL that the nodes read',
    `  3. dig +short TXT ${list} | repram-node omega verify --pubkey KEY -`,
    `  4. sign and publish the next list before ${unixTimeText(expiresS - Math.ceil(lifetime / 4))}; this one expires ${unixTimeText(expiresS)}`,
    '',
  ].join('\n');
}

export interface VerifyFlags extends TrustFlags {
  readonly file?: string;
}

/** `dig +short` prints the target of each CNAME on its own line, as a name that ends in a dot. */
const CNAME_LINE = /^([\w-]+\.)+\r?$/gm;

/**
 * `omega verify`: reports whether a node that trusts the given keys would accept a list. Like a node, it reads one list
 * per line and needs only one good list, because the others may be for nodes that trust another key.
 */
export async function runVerify(io: CliIo, argument: string | undefined, flags: VerifyFlags): Promise<number> {
  const verifier = verifierOf(io, flags);
  if (verifier === undefined)
    throw usageError('missing public key: set --pubkey, --pubkey-file or REPRAM_OMEGA_PUBKEY');
  const text = (await textOf(io, argument, flags.file)).replace(CNAME_LINE, '');
  if (text.trim() === '')
    return fail(
      io,
      'NO_RECORD: the input contains no list; if it comes from dig, check that the name has a TXT record',
    );
  const answer = linesOf(text);
  if (answer.kind === 'failed') return fail(io, explained(answer.code));
  const verdicts = answer.lines.map((line) => verifier.verify(line, systemClock.nowMs()));
  const good = verdicts.flatMap((verdict) => (verdict.ok ? [verdict.list] : []));
  for (const [index, verdict] of verdicts.entries()) {
    if (verdict.ok) continue;
    const which = verdicts.length > 1 ? `list ${index + 1} of ${verdicts.length}: ` : '';
    await say(io, `${good.length > 0 ? 'warning: ignoring ' : ''}${which}${explained(verdict.code)}`);
  }
  // Nodes use the list that expires last.
  const [list] = good.toSorted((a, b) => b.expiresS - a.expiresS);
  if (list === undefined) return EXIT.failure;
  const { roots, expiresS, key } = list;
  await io.stdout.write(
    `good: ${counted(roots.length, 'root')}, expires ${unixTimeText(expiresS)}, signed by ${key}\n`,
  );
  return EXIT.ok;
}

async function textOf(io: CliIo, argument: string | undefined, file: string | undefined): Promise<string> {
  if (argument !== undefined && file !== undefined)
    throw usageError('pass the list as an argument or with --file, not both');
  if (file !== undefined) return readTextFile(file);
  if (argument !== undefined && argument !== '-') return argument;
  if (io.stdin.isTty && argument === undefined)
    throw usageError('missing root list: pass it as an argument, use --file FILE, or use - for stdin');
  const text = decodeText(await readInput(io.stdin, MAX_DOCUMENT_BYTES, FAULT_TEXT.TOO_LONG));
  if (!text.ok) throw usageError(`stdin: ${text.detail}`);
  return text.value;
}

export interface ServeFlags extends SigningFlags {
  readonly domain: string;
  readonly dnsListen: HostPort;
  readonly httpListen: HostPort;
}

/**
 * `omega serve`: serves a root list over DNS and HTTP and re-signs it periodically, until a signal arrives. Prints the
 * listen addresses to stdout, one per line.
 */
export async function runServe(io: CliIo, flags: ServeFlags): Promise<number> {
  const signer = new Signer(systemClock, systemFiles, signingOptions(flags), (line) => void say(io, line));
  const published = () => signer.published;
  const dns = new DnsServer(new Zone(flags.domain, published));
  const http = new ListServer(published);
  const signalled = firstSignal(io);
  // On failure, the signer has already printed the reason.
  const signed = await signer.start();
  if (!signed.ok) return EXIT.failure;
  try {
    const dnsPort = await bound('--dns-listen', flags.dnsListen, dns);
    const httpPort = await bound('--http-listen', flags.httpListen, http);
    await io.stdout.write(
      `dns ${formatHostPort({ host: flags.dnsListen.host, port: dnsPort })} ${flags.domain}\n` +
        `http http://${formatHostPort({ host: flags.httpListen.host, port: httpPort })}${LIST_PATH}\n` +
        `key ${formatPublicKey(signed.keys.publicKey)}\n`,
    );
    await signalled;
    return endSoon(io, EXIT.ok);
  } finally {
    signer.stop();
    await Promise.all([dns.stop(), http.stop()]);
  }
}

async function bound(flag: string, address: HostPort, server: DnsServer | ListServer): Promise<number> {
  try {
    return await server.listen(address);
  } catch (cause) {
    const reason = platformCode(cause);
    throw new RepramError('CANNOT_BIND', `${flag}: cannot bind ${formatHostPort(address)}: ${reason}`, { cause });
  }
}
