import { type Command, Option } from 'commander';
import { MAX_VALUE_BYTES } from '../../basics/limits.js';
import { formatDuration } from '../../config/value-types.js';
import { DEFAULT_TTL_SECONDS } from '../../contract/http-api.js';
import { addAccessOptions, addClientOptions, addUrlOptions, timeoutMs, upTo } from '../client-options.js';
import { pathOption } from '../help/help.js';
import type { Lazily } from '../io.js';

import { addIncrement, addQueue, addWork } from './job-commands.js';
import {
  addConsistency,
  addExactTtl,
  addName,
  seconds,
  secondsOrKeep,
  shellCommand,
  waitingMs,
} from './value-options.js';

const MAX_LIMIT = 100_000;
const MAX_PARALLEL = 256;

function addShowOptions(command: Command): void {
  command.addOption(pathOption('-o, --output <file>', 'Write the value to a file'));
  command.option('-m, --meta', 'Print the size, creation time, TTL and ETag to stderr');
}

/** Without `--hold`, commander would make `hold` true by default. */
function addHold(command: Command, { isShown }: { readonly isShown: boolean }): void {
  const hold = new Option('--hold', 'If most voters restart, block the key for its whole TTL instead of 15 s');
  command.addOption(hold.hideHelp(!isShown));
  command.option('--no-hold', "Treat the key as data, not a lock, so that a restart doesn't block it");
}

function addGet(program: Command, lazily: Lazily): void {
  const get = program.command('get').description('Read a value').argument('<key>', 'Key to read');
  addShowOptions(get);
  addConsistency(get);
  addClientOptions(get).action(lazily(async () => (await import('./data-commands.js')).runGet));
}

function addWait(program: Command, lazily: Lazily): void {
  const wait = program.command('wait').description('Wait for a key to exist and print its value');
  wait.argument('<key>', 'Key to wait for');
  addShowOptions(wait);
  addConsistency(wait);
  addUrlOptions(wait);
  const timeout = new Option('--timeout <duration>', 'How long to wait; 0 reads once (default: no limit)');
  wait.addOption(timeout.argParser(waitingMs));
  wait.option('--json', 'Print JSON');
  wait.action(lazily(async () => (await import('./data-commands.js')).runWait));
}

function addExists(program: Command, lazily: Lazily): void {
  const exists = program.command('exists').description('Check whether a key exists');
  exists.argument('<key>', 'Key to check');
  exists.option('-q, --quiet', 'Print nothing; only set the exit code');
  addConsistency(exists);
  addClientOptions(exists).action(lazily(async () => (await import('./data-commands.js')).runExists));
}

function addPut(program: Command, lazily: Lazily): void {
  const put = program.command('put').description('Write a value').argument('<key>', 'Key to write');
  put.argument('[value]', 'Value to write; reads stdin if omitted or -');
  put.addOption(pathOption('-f, --file <file>', 'Read the value from a file'));
  const defaultTtl = formatDuration(1000 * DEFAULT_TTL_SECONDS);
  put.option('-t, --ttl <duration>', `Time to live, or keep with --if-match (default: ${defaultTtl})`, secondsOrKeep);
  addExactTtl(put);
  put.addOption(new Option('--if-absent', "Write only if the key doesn't exist").conflicts('ifMatch'));
  put.option('--if-match <tag>', 'Write only if the current ETag matches (see get --meta)');
  addHold(put, { isShown: true });
  put.addOption(new Option('--force', 'Overwrite a lock, even if it is held').conflicts('ifAbsent'));
  addConsistency(put, 'accepts a write that only the node has stored');
  addClientOptions(put).action(lazily(async () => (await import('./data-commands.js')).runPut));
}

function addRm(program: Command, lazily: Lazily): void {
  const rm = program.command('rm').description('Delete a value, or all values with a prefix');
  rm.argument('[key]', 'Key to delete');
  rm.addOption(
    new Option('-p, --prefix <prefix>', 'Delete all values with this prefix, except locks').conflicts('ifMatch'),
  );
  rm.option('--include-locks', 'With --prefix, delete locks too, even if they are held');
  rm.option('-y, --yes', 'Skip the confirmation prompt of --prefix');
  rm.option('--if-match <tag>', 'Delete only if the current ETag matches (see get --meta)');
  // A delete leaves nothing to hold.
  addHold(rm, { isShown: false });
  rm.option('--force', 'Delete a lock even if it is held, or a key that is blocked');
  addConsistency(rm, "lets --prefix list the node's own copy");
  addClientOptions(rm).action(lazily(async () => (await import('./data-commands.js')).runRm));
}

function addClaim(program: Command, lazily: Lazily): void {
  const claim = program.command('claim').description('Run a command while holding a lock on a key');
  claim.argument('<key>', 'Key to lock');
  claim.argument('<command...>', 'Command and arguments, after --');
  claim.option('-t, --ttl <duration>', 'How long the lock lasts if this machine dies (default: 15s)', seconds);
  addExactTtl(claim);
  const wait = 'How long to wait for the lock; 0 tries once (default: no limit)';
  claim.option('-w, --wait <duration>', wait, waitingMs);
  addName(claim, 'holder');
  addAccessOptions(claim).action(lazily(async () => (await import('./claim.js')).runClaim));
}

function addKeep(program: Command, lazily: Lazily): void {
  const keep = program.command('keep').description('Keep a value alive while a command runs or a check passes');
  keep.argument('<key>', 'Key to write');
  keep.argument('<value>', 'Value to write; - reads stdin');
  keep.argument('[command...]', 'Command and arguments, after --');
  const ttl = new Option('-t, --ttl <duration>', 'How long the value lasts if this machine dies');
  keep.addOption(ttl.argParser(seconds).default(15, '15s'));
  addExactTtl(keep);
  keep.option('--check <command>', 'Shell command that must exit with 0, or the value is deleted', shellCommand);
  const interval = new Option('--check-interval <duration>', 'Pause between two checks');
  keep.addOption(interval.argParser(timeoutMs).default(2000, '2s'));
  const timeout = new Option('--check-timeout <duration>', 'A check that takes longer is killed, and fails');
  keep.addOption(timeout.argParser(timeoutMs).default(5000, '5s'));
  addAccessOptions(keep).action(lazily(async () => (await import('./keep.js')).runKeep));
}

function addLocks(program: Command, lazily: Lazily): void {
  const locks = program.command('locks').description('List the locks and their holders');
  locks.argument('[prefix]', 'List only locks with this prefix');
  addConsistency(locks);
  addClientOptions(locks).action(lazily(async () => (await import('./locks.js')).runLocks));
}

function addLs(program: Command, lazily: Lazily): void {
  const ls = program.command('ls').description('List keys');
  ls.argument('[prefix]', 'List only keys with this prefix');
  ls.option('-p, --prefix <prefix>', 'Same as the argument');
  ls.option('-n, --limit <count>', 'Keys per page (default: 1000, or 10000 with --all)', upTo(MAX_LIMIT));
  ls.option('-c, --cursor <cursor>', 'Start after this key');
  ls.option('-a, --all', 'List all pages');
  ls.option('-l, --long', "Also show each value's size and remaining TTL");
  addConsistency(ls);
  addClientOptions(ls).action(lazily(async () => (await import('./ls.js')).runLs));
}

function addDu(program: Command, lazily: Lazily): void {
  const du = program.command('du').description('Show which prefixes and queues use the most memory');
  du.argument('[prefix]', 'Show the next level below this prefix');
  du.option('-n, --limit <count>', 'Rows to show; one more row sums up the rest', upTo(MAX_LIMIT), 20);
  du.option('--separators <chars>', "Characters that end a level; '' lists single keys", '/:');
  addConsistency(du);
  addClientOptions(du).action(lazily(async () => (await import('./du.js')).runDu));
}

function addBench(program: Command, lazily: Lazily): void {
  const bench = program.command('bench').description('Measure the throughput and latency of your nodes');
  // A much shorter run would mostly measure the JIT compiler's warm-up.
  bench.option('-n, --count <count>', 'Number of values to write and read', upTo(MAX_LIMIT), 50_000);
  const most = new Option('--for <duration>', 'Time limit for the writes, and again for the reads').argParser(
    timeoutMs,
  );
  bench.addOption(most.default(10_000, '10s'));
  bench.option('--size <bytes>', 'Size of each value, in bytes', upTo(MAX_VALUE_BYTES), 100);
  // With only a few requests in flight, the result shows the latency rather than what the nodes can handle.
  bench.option('--parallel <count>', 'Number of concurrent requests', upTo(MAX_PARALLEL), 64);
  addConsistency(bench, "measures reads of a node's own copy");
  bench.option('-y, --yes', 'Skip the confirmation prompt for remote nodes');
  addClientOptions(bench, 'Comma-separated node URLs, used round-robin').action(
    lazily(async () => (await import('./bench.js')).runBench),
  );
}

function addExport(program: Command, lazily: Lazily): void {
  const command = program.command('export').description('Save values with their expiry times');
  command.argument('[prefix]', 'Export only keys with this prefix');
  command.addOption(pathOption('-f, --file <file>', 'Write to a file that only you can read (default: stdout)'));
  addConsistency(command);
  addAccessOptions(command).action(lazily(async () => (await import('./export.js')).runExport));
}

function addImport(program: Command, lazily: Lazily): void {
  const command = program.command('import').description('Restore exported values, skipping keys that exist');
  command.addOption(pathOption('-f, --file <file>', 'Read from a file (default: stdin)'));
  addExactTtl(command, "Shorten values that have more time left than the node's --max-ttl");
  addClientOptions(command).action(lazily(async () => (await import('./import.js')).runImport));
}

function addSecret(program: Command, lazily: Lazily): void {
  const secret = program.command('secret').description('Create a secret that encrypts values');
  secret.addOption(pathOption('-o, --out <file>', 'Write it to a new file that only you can read'));
  secret.action(lazily(async () => (await import('./secret.js')).runSecret));
}

/** Adds the commands that read and write values. Their implementations are loaded lazily. */
export function addValues(program: Command, lazily: Lazily): void {
  for (const add of [
    addGet,
    addPut,
    addRm,
    addLs,
    addDu,
    addExists,
    addWait,
    addKeep,
    addClaim,
    addLocks,
    addIncrement,
    addQueue,
    addWork,
    addExport,
    addImport,
    addSecret,
    addBench,
  ])
    add(program, lazily);
}
