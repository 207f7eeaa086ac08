import { isIP } from 'node:net';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { type HostPort, normaliseHost } from '../basics/address.js';
import { domainName } from '../config/omega-types.js';
import { parseDuration } from '../contract/http-api.js';
import { ROOT_LIST_VERSION } from '../omega/root-list.js';
import { addClientOptions, caFileOption, joined, timeoutOption } from './client-options.js';
import { pathOption } from './help/help.js';
import type { Lazily } from './io.js';

const DEFAULT_LIFETIME_S = 86_400;
const MAX_LIFETIME_S = 10 * 366 * 86_400;
const VERSION = /^[\w.-]{1,64}$/;
const LISTEN = /^(?<host>.+):(?<port>\d{1,5})$/;

const load = () => import('./omega.js');

function lifetime(text: string): number {
  const seconds = Math.floor((parseDuration(text) ?? 0) / 1000);
  if (seconds < 10 || seconds > MAX_LIFETIME_S) {
    throw new InvalidArgumentError('Expected a duration from 10s to ten years, such as 24h.');
  }
  return seconds;
}

function listVersion(text: string): string {
  if (!VERSION.test(text)) throw new InvalidArgumentError(`Expected a version name such as ${ROOT_LIST_VERSION}.`);
  return text;
}

function domain(text: string): string {
  const parsed = domainName.parse(text);
  if (!parsed.ok) throw new InvalidArgumentError(`Expected ${domainName.allowed}.`);
  return parsed.value;
}

function listenAddress(text: string): HostPort {
  const { host = '', port = '' } = LISTEN.exec(text)?.groups ?? {};
  const ip = normaliseHost(host);
  const lacksBrackets = host.includes(':') && !host.startsWith('[');
  const isAddress = ip !== undefined && isIP(ip) !== 0 && !lacksBrackets;
  if (!isAddress || Number(port) > 65_535) {
    throw new InvalidArgumentError('Expected an IP address and port, such as 127.0.0.1:5300 or [::]:53.');
  }
  return { host: ip, port: Number(port) };
}

function listenOption(flag: string, description: string, address: string): Option {
  return new Option(`${flag} <ip:port>`, description).default(listenAddress(address), address).argParser(listenAddress);
}

function addSigning(command: Command): void {
  command.addOption(pathOption('--key-file <file>', 'Private key file created by keygen').default('omega.key'));
  command.option('--nodes <host:port,…>', 'Root nodes to list (repeatable)', joined);
  command.addOption(pathOption('--nodes-file <file>', 'File of root nodes, one per line (# starts a comment)'));
  command.option(
    '--lifetime <duration>',
    'How long the list is valid, such as 24h; a bare number is seconds',
    lifetime,
    DEFAULT_LIFETIME_S,
  );
  command.option('--list-version <version>', 'Version of the list format', listVersion, ROOT_LIST_VERSION);
}

function addTrust(command: Command): void {
  command.option('--pubkey <key,…>', 'Trusted public key (repeatable) [REPRAM_OMEGA_PUBKEY]', joined);
  command.addOption(
    pathOption('--pubkey-file <file>', 'File of trusted public keys, one per line [REPRAM_OMEGA_PUBKEY_FILE]'),
  );
}

function addKeys(omega: Command, lazily: Lazily): void {
  const keygen = omega.command('keygen').description('Generate a key pair and print the public key');
  keygen
    .addOption(pathOption('-o, --out <file>', 'File to write the private key to').default('omega.key'))
    .action(lazily(async () => (await load()).runKeygen));

  const sign = omega.command('sign').description('Sign a root list and print it');
  addSigning(sign);
  sign.option('--domain <domain>', 'Domain to use in the example DNS records', domain, 'example.org');
  sign.action(lazily(async () => (await load()).runSign));
}

function addChecks(omega: Command, lazily: Lazily): void {
  const verify = omega.command('verify').description('Verify a signed root list');
  verify.argument('[line]', 'Signed root lists, one per line, or - for stdin');
  verify.addOption(pathOption('-f, --file <file>', 'Read the list from a file'));
  addTrust(verify);
  verify.action(lazily(async () => (await load()).runVerify));

  const show = omega.command('show').description('Show the root list of a node or the local cache');
  show.option('--url <url>', 'Query this node instead of reading the cache');
  show.addOption(caFileOption());
  show.addOption(pathOption('--cache-dir <directory>', 'Cache directory of the node [REPRAM_CACHE_DIR]'));
  addTrust(show);
  show.addOption(timeoutOption());
  show.option('--json', 'Print JSON').action(lazily(async () => (await load()).runShow));
}

function addRefresh(omega: Command, lazily: Lazily): void {
  const refresh = omega.command('refresh').description('Make a node fetch its root list now and pass it on');
  addClientOptions(refresh, 'URL of the node to act on; only the first in a list');
  refresh.action(lazily(async () => (await import('./omega-refresh.js')).runRefresh));
}

function addServe(omega: Command, lazily: Lazily): void {
  const serve = omega.command('serve').description('Serve a root list over DNS and HTTP, re-signing it periodically');
  addSigning(serve);
  serve.requiredOption('--domain <domain>', 'Domain to serve', domain);
  serve.addOption(listenOption('--dns-listen', 'Listen address for DNS over UDP and TCP', '127.0.0.1:5300'));
  serve.addOption(listenOption('--http-listen', 'Listen address for HTTP', '127.0.0.1:8053'));
  serve.action(lazily(async () => (await load()).runServe));
}

/** Adds `omega` and its subcommands. Their implementations are loaded lazily. */
export function addOmega(program: Command, lazily: Lazily): void {
  const omega = program.command('omega').description('Sign, verify and publish root lists').helpCommand(false);
  addKeys(omega, lazily);
  addChecks(omega, lazily);
  addRefresh(omega, lazily);
  addServe(omega, lazily);
}
