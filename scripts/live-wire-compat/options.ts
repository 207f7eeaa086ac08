import { parseFlags, parseWhole, UsageError } from '../lib/usage.js';
import type { CheckGroup } from './check.js';
import { REPORT_SCHEMA } from './check.js';
import { commandOf, OWN_COMMAND, PLACEHOLDERS } from './cluster/nodes.js';
import { DIALECTS, type Dialect, SOPHOLETH_MAX_VALUE_BYTES } from './wire/dialect.js';

/** Selects the checks to run. A plain pattern matches any part of an id. A pattern with `*` must match the whole id. */
export class Selection {
  readonly #patterns: readonly RegExp[];

  constructor(patterns: readonly string[] = []) {
    this.#patterns = patterns.map(toExpression);
  }

  takes(id: string): boolean {
    return this.#patterns.length === 0 || this.#patterns.some((pattern) => pattern.test(id));
  }

  /** Filters each group to the selected checks and drops empty groups. */
  of<Context>(groups: readonly CheckGroup<Context>[]): readonly CheckGroup<Context>[] {
    return groups
      .map((group) => ({ ...group, checks: group.checks.filter((check) => this.takes(check.id)) }))
      .filter((group) => group.checks.length > 0);
  }
}

function toExpression(pattern: string): RegExp {
  const escaped = pattern.replace(/[.+?^${}()|[\]\\]/g, '\\$&');
  return pattern.includes('*') ? new RegExp(`^${escaped.replaceAll('*', '.*')}$`) : new RegExp(escaped);
}

export interface CompatOptions {
  readonly nodes: readonly URL[];
  readonly spawns: readonly string[];
  readonly secret?: string;
  readonly dialect: Dialect | undefined;
  readonly report?: string;
  readonly only: readonly string[];
  readonly strict: boolean;
  readonly endurance: boolean;
  readonly list: boolean;
  readonly help: boolean;
  readonly recorderAddress?: string;
  readonly evictionTimeoutMs: number;
  readonly topologyTimeoutMs: number;
  readonly idleSeconds: number;
}

const FLAGS = {
  node: { type: 'string', multiple: true },
  spawn: { type: 'string', multiple: true },
  secret: { type: 'string' },
  dialect: { type: 'string' },
  report: { type: 'string' },
  only: { type: 'string', multiple: true },
  strict: { type: 'boolean' },
  endurance: { type: 'boolean' },
  list: { type: 'boolean' },
  help: { type: 'boolean', short: 'h' },
  'recorder-address': { type: 'string' },
  'eviction-timeout': { type: 'string' },
  'topology-timeout': { type: 'string' },
  'idle-seconds': { type: 'string' },
} as const;

const MAX_SECONDS = 3600;

export function parseOptions(args: readonly string[]): CompatOptions {
  const values = parseFlags(args, FLAGS);
  const { secret, report } = values;
  if (secret === '') throw new UsageError('--secret must not be empty; omit it if the node has no secret');
  if (report === '') throw new UsageError('--report must be a file name');
  const address = values['recorder-address'];
  if (address === '') throw new UsageError('--recorder-address must be an address of this machine, such as 192.0.2.7');
  const dialect = DIALECTS.find(({ name }) => name === values.dialect);
  if (values.dialect !== undefined && dialect === undefined)
    throw new UsageError(`--dialect must be ${DIALECTS.map(({ name }) => name).join(' or ')}`);
  return {
    dialect,
    nodes: (values.node ?? []).map(parseUrl),
    spawns: (values.spawn ?? []).map(checkCommand),
    ...(secret === undefined ? {} : { secret }),
    ...(report === undefined ? {} : { report }),
    only: values.only ?? [],
    strict: values.strict ?? false,
    endurance: values.endurance ?? false,
    list: values.list ?? false,
    help: values.help ?? false,
    ...(address === undefined ? {} : { recorderAddress: address }),
    evictionTimeoutMs: 1000 * parseSeconds('eviction-timeout', values['eviction-timeout'], 120),
    topologyTimeoutMs: 1000 * parseSeconds('topology-timeout', values['topology-timeout'], 60),
    idleSeconds: parseSeconds('idle-seconds', values['idle-seconds'], 60),
  };
}

function parseUrl(text: string): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (
    url === undefined ||
    url.protocol !== 'http:' ||
    url.pathname !== '/' ||
    url.search !== '' ||
    url.username !== ''
  ) {
    throw new UsageError(
      `invalid --node ${JSON.stringify(text)}: expected http://host:port, such as http://127.0.0.1:8080 or http://[::1]:8080`,
    );
  }
  return url;
}

function checkCommand(template: string): string {
  const command = commandOf(template);
  if (command instanceof UsageError)
    throw new UsageError(`invalid --spawn ${JSON.stringify(template)}: ${command.message}`);
  return template;
}

function parseSeconds(flag: string, text: string | undefined, fallback: number): number {
  return text === undefined ? fallback : parseWhole(flag, text, { max: MAX_SECONDS, what: 'seconds' });
}

export const HELP = `Check that nodes conform to REPRAM wire v1. Nodes are tested as black boxes, through HTTP, gossip,
WebSockets and process signals.

Usage: npm run wire-compat -- [--node URL]... [--spawn 'COMMAND']... [options]

By default, tests a single repram-node, its signed root lists, an open network and a cluster of three.

Targets
  --node URL              Test a running node at http://host:port (repeatable). The checks write to the node and join
                          fake peers to it, which it evicts after the run
  --spawn 'COMMAND'       Start nodes with this command (repeatable). Each kind of node is tested alone and in a mixed
                          cluster of at least three. "ours" is short for: ${OWN_COMMAND}
  --secret S              Cluster secret of the --node targets. Spawned nodes use built-in test secrets
  --dialect D             What the fake peers of a single node speak: repram or sopholeth (default: the node's own
                          dialect, and both for a spawned repram-node)
  --recorder-address A    Address that the fake peers advertise to --node targets. Set it if there is a NAT in between
                          (default: the local address of a connection to the node)

Checks and output
  --only PATTERN          Run only checks whose id contains PATTERN (repeatable). A pattern with * must match the whole id
  --endurance             Also run the endurance.* checks. They write for 130 s, which outlasts the ping rounds after
                          which upstream nodes evict a peer
  --list                  List the checks and exit
  --report FILE.json      Also write the results as JSON
  --strict                Fail on the known deviations of upstream nodes too. Always on for a spawned repram-node
  -h, --help              Show this help

Timing, in seconds
  --topology-timeout S    Time for all nodes to list each other (default 60; upstream nodes sync every 30 s)
  --eviction-timeout S    Time for the survivors to evict a node after kill -9 (default 120; upstream nodes need 90 s)
  --idle-seconds S        How long to measure idle CPU and traffic (default 60)

Testing other implementations
  The command runs once per node, without a shell, and with the wire v1 variables: REPRAM_HTTP_PORT,
  REPRAM_GOSSIP_PORT, REPRAM_ADDRESS=127.0.0.1, REPRAM_NODE_ID, REPRAM_NETWORK=private, REPRAM_PEERS, REPRAM_ENCLAVE,
  REPRAM_MIN_TTL, REPRAM_RATE_LIMIT and, if a check needs it, REPRAM_CLUSTER_SECRET. Transients also get
  REPRAM_INBOUND=false, and parents get REPRAM_MAX_CHILDREN. Free ports are chosen automatically.
  For Sopholeth, the command gets the same settings as NODE_* variables, with NODE_INBOUND=true for members and a
  NODE_MAX_VALUE_BYTES of ${SOPHOLETH_MAX_VALUE_BYTES}, which is the most that it accepts.
  To pass settings as flags, use these placeholders: ${PLACEHOLDERS.map((name) => `{${name}}`).join(' ')}
  The command must stay in the foreground. Its whole process group is stopped afterwards.

  Test a Go node, alone and in a cluster of three:
    npm run wire-compat -- --spawn ./repram
  Mix repram-node with Sopholeth:
    npm run wire-compat -- --spawn ours --spawn ./sopholeth --endurance
  Test an upstream TypeScript node:
    npm run wire-compat -- --spawn 'node old/dist/index.js --standalone'
  Mix repram-node with both:
    npm run wire-compat -- --spawn ours --spawn ./repram --spawn 'node old/dist/index.js --standalone' --report mixed.json
  Pass flags, or use a shell:
    npm run wire-compat -- --spawn './repram --port {http_port} --peers {peers}'
    npm run wire-compat -- --spawn "sh -c 'cd old && exec node dist/index.js --standalone'"
  Test only attachments, with repram-node as the parent and as the child of a Go node:
    npm run wire-compat -- --spawn ours --spawn ./repram --only 'child.*' --only 'parent.*' --only 'transient.*' --only 'tree.*'
  Run only the topology checks against a running node that has a secret:
    npm run wire-compat -- --node http://127.0.0.1:8080 --secret S --only 'sync.*'

Report (schema ${REPORT_SCHEMA})
  { schema, startedAt, durationMs, strict, ok, summary: { passed, failed, info, skipped }, targets: [
    { mode: "single"|"cluster"|"lists", name, url?, commands?, nodeId?, implementation?, dialect?, error?, checks: [
      { id, title, group, reference, level: "required"|"info", status: "passed"|"failed"|"info"|"skipped",
        detail?, measured?: { name: number|string|boolean }, durationMs } ] } ] }

Exit codes
  0  All required checks passed
  1  A required check failed, or a node could not be reached or started
  2  Usage error
`;
