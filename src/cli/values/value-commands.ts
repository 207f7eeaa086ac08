import { type Command, Option } from 'commander';
import { RepramError } from '../../basics/error.js';
import { MAX_VALUE_BYTES } from '../../basics/limits.js';
import { DEFAULT_TTL_SECONDS } from '../../client/http-api.js';
import { formatDuration } from '../../config/value-types.js';
import {
  addAccessOptions,
  addClientOptions,
  addUrlOptions,
  type ClientFlags,
  timeoutMs,
  upTo,
} from '../client-options.js';
import { DASH_ADVICE } from '../errors.js';
import { CliOption } from '../help/help.js';
import type { CliIo } from '../io.js';
import type { BenchFlags } from './bench.js';
import type { ClaimFlags } from './claim.js';
import type { ExistsFlags, GetFlags, PutFlags, RmFlags, WaitFlags } from './data-commands.js';
import type { DuFlags } from './du.js';
import { addExport, addImport } from './export-commands.js';
import { addIncrement, addQueue, addWork } from './job-commands.js';
import type { LsFlags } from './ls.js';
import type { RmPrefixFlags } from './rm-prefix.js';
import type { SecretFlags } from './secret.js';
import { ANY_NODE, addConsistency, addExactTtl, addName, seconds, secondsOrKeep, waitingMs } from './value-options.js';

type Finish = (code: number) => void;

const MAX_LIMIT = 100_000;
const MAX_PARALLEL = 256;

function addShowOptions(command: Command): void {
  command.addOption(new CliOption('-o, --output <file>', 'Write the value to a file').completedWith('file'));
  command.option('-m, --meta', 'Print the size, creation time, TTL and ETag to stderr');
}

function addNoHold(command: Command): void {
  command.option('--no-hold', "Treat the key as data, not a lock, so that a restart doesn't block it");
}

function addGet(program: Command, io: CliIo, finish: Finish): void {
  const get = program.command('get').description('Read a value').argument('<key>', 'Key to read');
  addShowOptions(get);
  addConsistency(get);
  get.action(async (key: string, flags: GetFlags) =>
    finish(await (await import('./data-commands.js')).runGet(io, key, flags)),
  );
  addClientOptions(get, ANY_NODE);
}

function addWait(program: Command, io: CliIo, finish: Finish): void {
  const wait = program.command('wait').description('Wait for a key to exist and print its value');
  wait.argument('<key>', 'Key to wait for');
  addShowOptions(wait);
  addConsistency(wait);
  addUrlOptions(wait, ANY_NODE);
  const timeout = new Option('--timeout <duration>', 'How long to wait; 0 reads once (default: no limit)');
  wait.addOption(timeout.argParser(waitingMs));
  wait.option('--json', 'Print JSON');
  wait.action(async (key: string, flags: WaitFlags) =>
    finish(await (await import('./data-commands.js')).runWait(io, key, flags)),
  );
}

function addExists(program: Command, io: CliIo, finish: Finish): void {
  const exists = program.command('exists').description('Check whether a key exists');
  exists.argument('<key>', 'Key to check');
  exists.option('-q, --quiet', 'Print nothing; only set the exit code');
  addConsistency(exists);
  exists.action(async (key: string, flags: ExistsFlags) =>
    finish(await (await import('./data-commands.js')).runExists(io, key, flags)),
  );
  addClientOptions(exists, ANY_NODE);
}

function addPut(program: Command, io: CliIo, finish: Finish): void {
  const put = program.command('put').description('Write a value').argument('<key>', 'Key to write');
  put.argument('[value]', 'Value to write; reads stdin if omitted or -');
  put.addOption(new CliOption('-f, --file <file>', 'Read the value from a file').completedWith('file'));
  const defaultTtl = formatDuration(1000 * DEFAULT_TTL_SECONDS);
  put.option('-t, --ttl <duration>', `Time to live, or keep with --if-match (default: ${defaultTtl})`, secondsOrKeep);
  addExactTtl(put);
  put.addOption(new Option('--if-absent', "Write only if the key doesn't exist").conflicts('ifMatch'));
  put.option('--if-match <tag>', 'Write only if the current ETag matches (see get --meta)');
  addNoHold(put);
  put.addOption(new Option('--force', 'Overwrite a lock, even if it is held').conflicts('ifAbsent'));
  addConsistency(put, 'accepts a write that only the node has stored');
  put.action(async (key: string, value: string | undefined, flags: PutFlags) =>
    finish(await (await import('./data-commands.js')).runPut(io, key, value, flags)),
  );
  addClientOptions(put, ANY_NODE);
}

function addRm(program: Command, io: CliIo, finish: Finish): void {
  const rm = program.command('rm').description('Delete a value, or all values with a prefix');
  rm.argument('[key]', 'Key to delete');
  rm.addOption(
    new Option('-p, --prefix <prefix>', 'Delete all values with this prefix, except locks').conflicts('ifMatch'),
  );
  rm.option('--include-locks', 'With --prefix, delete locks too, even if they are held');
  rm.option('-y, --yes', 'Skip the confirmation prompt of --prefix');
  rm.option('--if-match <tag>', 'Delete only if the current ETag matches (see get --meta)');
  addNoHold(rm);
  rm.option('--force', 'Delete a lock, even if it is held');
  addConsistency(rm, "lets --prefix list the node's own copy");
  rm.action(async (key: string | undefined, { prefix, ...flags }: RmFlags & RmPrefixFlags & { prefix?: string }) => {
    if (key !== undefined && prefix !== undefined)
      throw new RepramError('BAD_USAGE', 'pass a key or --prefix, not both');
    if (key !== undefined) finish(await (await import('./data-commands.js')).runRm(io, key, flags));
    else if (prefix !== undefined) finish(await (await import('./rm-prefix.js')).runRmPrefix(io, prefix, flags));
    else throw new RepramError('BAD_USAGE', `missing key: pass a key, or --prefix PREFIX; ${DASH_ADVICE}`);
  });
  addClientOptions(rm, ANY_NODE);
}

function addClaim(program: Command, io: CliIo, finish: Finish): void {
  const claim = program.command('claim').description('Run a command while holding an exclusive claim on a key');
  claim.argument('<key>', 'Key to claim');
  claim.argument('<command...>', 'Command and arguments, after --');
  claim.option('-t, --ttl <duration>', 'How long the claim lasts if this machine dies (default: 15s)', seconds);
  addExactTtl(claim);
  const wait = 'How long to wait for the claim; 0 tries once (default: no limit)';
  claim.option('-w, --wait <duration>', wait, waitingMs);
  addName(claim, 'holder');
  claim.action(async (name: string, command: readonly string[], flags: ClaimFlags) =>
    finish(await (await import('./claim.js')).runClaim(io, name, command, flags)),
  );
  addAccessOptions(claim, ANY_NODE);
}

function addLocks(program: Command, io: CliIo, finish: Finish): void {
  const locks = program.command('locks').description('List the locks and their holders');
  locks.argument('[prefix]', 'List only locks with this prefix');
  addConsistency(locks);
  locks.action(async (prefix: string | undefined, flags: ClientFlags) =>
    finish(await (await import('./locks.js')).runLocks(io, prefix ?? '', flags)),
  );
  addClientOptions(locks, ANY_NODE);
}

function addLs(program: Command, io: CliIo, finish: Finish): void {
  const ls = program.command('ls').description('List keys');
  ls.argument('[prefix]', 'List only keys with this prefix');
  ls.option('-p, --prefix <prefix>', 'Same as the argument');
  ls.option('-n, --limit <count>', 'Keys per page (default: 1000, or 10000 with --all)', upTo(MAX_LIMIT));
  ls.option('-c, --cursor <cursor>', 'Start after this key');
  ls.option('-a, --all', 'List all pages');
  ls.option('-l, --long', "Also show each value's size and remaining TTL");
  addConsistency(ls);
  ls.action(async (prefix: string | undefined, flags: LsFlags) => {
    if (prefix !== undefined && flags.prefix !== undefined)
      throw new RepramError('BAD_USAGE', 'pass the prefix as an argument or with --prefix, not both');
    finish(await (await import('./ls.js')).runLs(io, { prefix: prefix ?? '', ...flags }));
  });
  addClientOptions(ls, ANY_NODE);
}

function addDu(program: Command, io: CliIo, finish: Finish): void {
  const du = program.command('du').description('Show which prefixes and queues use the most memory');
  du.argument('[prefix]', 'Show the next level below this prefix');
  du.option('-n, --limit <count>', 'Rows to show; one more row sums up the rest', upTo(MAX_LIMIT), 20);
  du.option('--separators <chars>', "Characters that end a level; '' lists single keys", '/:');
  addConsistency(du);
  du.action(async (prefix: string | undefined, flags: DuFlags) =>
    finish(await (await import('./du.js')).runDu(io, prefix ?? '', flags)),
  );
  addClientOptions(du, ANY_NODE);
}

function addBench(program: Command, io: CliIo, finish: Finish): void {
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
  bench.action(async (flags: BenchFlags) => finish(await (await import('./bench.js')).runBench(io, flags)));
  addClientOptions(bench, 'Comma-separated node URLs, used round-robin');
}

function addSecret(program: Command, io: CliIo, finish: Finish): void {
  const secret = program.command('secret').description('Create a secret that encrypts values');
  secret.addOption(
    new CliOption('-o, --out <file>', 'Write it to a new file that only you can read').completedWith('file'),
  );
  secret.action(async (flags: SecretFlags) => finish(await (await import('./secret.js')).runSecret(io, flags)));
}

/** Adds the commands that read and write values. Their implementations are loaded lazily. */
export function addValues(program: Command, io: CliIo, finish: Finish): void {
  for (const add of [
    addGet,
    addPut,
    addRm,
    addLs,
    addDu,
    addExists,
    addWait,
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
    add(program, io, finish);
}
