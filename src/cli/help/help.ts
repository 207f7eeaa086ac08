import { type Command, Option } from 'commander';
import type { Completion } from '../../config/value-types.js';

/** An option whose value supports shell completion. */
export class CliOption extends Option {
  completion: Completion | undefined;

  completedWith(completion: Completion | undefined): this {
    this.completion = completion;
    return this;
  }
}

/** An option whose value is a path. Its placeholder, `<file>` or `<directory>`, selects the completion. */
export function pathOption(flags: string, description: string): Option {
  return new CliOption(flags, description).completedWith(flags.endsWith('<directory>') ? 'directory' : 'file');
}

/** Returns the documented options of `start`. They also work without a command, because `start` is the default. */
export function nodeOptionsOf(program: Command): readonly Option[] {
  return commandNamed(program, 'start')?.options.filter(({ hidden }) => !hidden) ?? [];
}

/** The options that `start --help` shows without `--all`, in this order. */
export const COMMON_NODE_FLAGS: readonly string[] = [
  '--network',
  '--peers',
  '--cluster',
  '--http-port',
  '--host',
  '--address',
  '--data-dir',
  '--max-storage-mb',
  '--cluster-secret-file',
  '--client-tokens-file',
  '--config',
  '--print-config',
];

/**
 * Examples and notes, printed after each command's help. The first paragraph has one command per line. They have no
 * comments, because zsh passes a pasted comment on as arguments. The other paragraphs are prose, which is wrapped to the terminal.
 */
export const EXAMPLES: Readonly<Record<string, string>> = {
  'repram-node': `
Examples:
  repram-node --peers 10.0.0.1
  repram-node put greeting hello
  repram-node get greeting

Without a command, it starts a node on port 8080. Run "repram-node start --help" for the node's options.
Run "repram-node help COMMAND" for a command's arguments and examples.`,
  start: `
Examples:
  repram-node start --http-port 8081 --peers localhost:8080
  repram-node --peers '10.0.0.1:8080,[2001:db8::1]:8080'
  REPRAM_NETWORK=private repram-node --cluster-secret-file /run/secrets/repram
  repram-node start --config repram.toml --print-config

You can leave out "start". Precedence, highest first: flags, REPRAM_* variables, the --config file, defaults.`,
  status: `
Examples:
  repram-node status
  repram-node status --all
  repram-node status --header > status.tsv
  repram-node status --url '[2001:db8::1]:8080' --json

A pipe gets every field. Each row is a field name, a tab and its value. Sizes are in bytes.`,
  healthy: `
Examples:
  repram-node healthy
  repram-node healthy --ready --config repram.toml

Finds the node through the same flags, variables and config file as "start". If REPRAM_URL_FILE is set,
"start" writes the node's URL to that file, and "healthy" needs no flags. Exits with 0 or 1.`,
  peers: `
Examples:
  repram-node peers
  repram-node peers --url 10.0.0.1:8080 | cut -f 1`,
  get: `
Examples:
  repram-node get greeting
  repram-node get photo --output photo.jpg
  repram-node get greeting --json
  repram-node get greeting --consistency one

Sees every confirmed change. Exits with 1 if the key is missing or has expired, with 5 if no majority of the nodes
is available, and with 65 if the value can't be decrypted (see "repram-node help secret").`,
  wait: `
Examples:
  repram-node wait result
  repram-node wait result --timeout 5m --url 10.0.0.1:8080,10.0.0.2:8080

Exits with 1 if the key doesn't appear before the timeout.`,
  exists: `
Examples:
  repram-node exists greeting
  if repram-node exists greeting --quiet; then echo found; fi

Exits with 0 if the key exists, with 1 if it doesn't, and with 5 if no majority of the nodes is available.`,
  export: `
Examples:
  repram-node export --file values.jsonl
  repram-node export sessions/ | gzip > sessions.jsonl.gz

Stop your programs and release their locks first. Queues aren't exported, and encrypted values stay encrypted. The file
doesn't delete itself. If most nodes are down, --consistency one saves what one node has.`,
  import: `
Examples:
  repram-node import --file values.jsonl
  gunzip < sessions.jsonl.gz | repram-node import

Values keep their expiry times, so expired values don't return. An import is safe to repeat. Exits with 1 at a value
that has more time left than the node's --max-ttl, with 2 at a cut or damaged line, and with 5 if a write isn't confirmed.`,
  secret: `
Examples:
  export REPRAM_VALUE_SECRET=$(repram-node secret)
  repram-node secret --out team.secret
  REPRAM_VALUE_SECRET_FILE=team.secret repram-node put deploy/token -

With either variable set, put, get, wait, claim, queue, work and mcp encrypt and decrypt values. Give the secret to readers
and writers, but not to nodes. To change it, list several secrets: the first writes, and all of them read.`,
  bench: `
Examples:
  repram-node bench
  repram-node bench --count 50000 --size 1024 --url localhost:8080,localhost:8081,localhost:8082

Writes and reads go through a majority, as a program's calls do. The test values are left to expire.
Each node's rate limit for this client is printed first.`,
  put: `
Examples:
  repram-node put greeting hello --ttl 10m
  repram-node put --ttl 10m -- list '- buy milk'
  repram-node put photo --file photo.jpg
  tar c notes | repram-node put notes -
  repram-node put cron/report.lock "$(hostname)" --if-absent --ttl 50m && ./hourly-report.sh
  repram-node put plan 'second draft' --no-hold --if-match "$(repram-node get plan --json | jq -r .etag)"
  repram-node put plan 'same expiry' --no-hold --if-match '*' --ttl keep

Prints "stored" once a majority of the nodes has the value. Exits with 1 if the condition isn't met, the key is a
lock, or the TTL is above the node's limit. Exits with 5 if no majority confirms the write, which may still take effect.
With --consistency one, such a write prints "pending" and exits with 0.`,
  rm: `
Examples:
  repram-node rm greeting
  repram-node rm --prefix thumbs/
  repram-node rm db/migration --force
  repram-node rm plan --if-match "$(repram-node get plan --json | jq -r .etag)"

Exits with 1 if the key is missing, the key is a lock, or the ETag doesn't match, and with 5 if the outcome is unknown.

--prefix asks first, and exits with 0 even if no key matches. It keeps queues and locks. A key from
"put --if-absent" is no lock. If it stops halfway, run it again.`,
  locks: `
Examples:
  repram-node locks
  repram-node locks db/ --json

To break a lock, run "repram-node rm KEY --force".`,
  du: `
Examples:
  repram-node du
  repram-node du thumbs/
  repram-node du --separators _
  repram-node du --separators ''

A prefix shows one level down. Use --separators _ for keys like user_17, and '' for the largest keys.
Sizes include the node's overhead for each key and task. In a pipe, the columns are bytes, count, kind and name.
To free memory, use "repram-node rm --prefix PREFIX" or "repram-node queue clear QUEUE".`,
  keep: `
Examples:
  repram-node keep services/web/10.0.0.5:8000 up -- ./server --port 8000
  repram-node keep services/db/10.0.0.6:5432 up --check 'pg_isready -q'

Writes the value, and renews it every third of its TTL. Deletes it when the command ends or the check
fails, unless somebody else has written the key since. Writes it again when the check passes.

The command starts at once, and is never stopped because of the cluster or the check. keep forwards
signals to it, and exits with its exit code, or with 126 or 127 if it can't be run. Without a command,
keep runs until it gets a signal.`,
  claim: `
Examples:
  repram-node claim db/migration -- ./migrate.sh --all
  repram-node claim deploy --ttl 1m --wait 10m -- sh -c 'echo "number $REPRAM_FENCE" && make deploy'

Exits with the command's exit code, with 1 if another client holds the lock, and with 126 or 127 if the
command can't be run. If the lock is lost, the command gets SIGTERM, then SIGKILL after 5 seconds, and
the exit code is non-zero. If the nodes don't answer the release, claim waits until they do or the lock
expires. A second signal ends that wait.

A lock prevents overlapping runs, not repeated ones: the key is free again as soon as the command ends.
To run a cron job on only one machine, use "put --if-absent" with a TTL below the period (see
"repram-node help put").

The lock stores this host's name and the process id. "repram-node get KEY" shows them.
"put" and "rm" refuse to change the key without --force.`,
  increment: `
Examples:
  repram-node increment visits
  repram-node increment mails/ada --limit 100 --initial-ttl 1m && ./send.sh
  repram-node increment seats --by -1 --limit 0

A missing key counts as 0, and an existing key keeps its expiry. Exits with 1 at the limit, and with 5 if the
outcome is unknown. The call may have counted then.`,
  queue: `
Examples:
  repram-node queue add images cat.png
  repram-node queue add reports --file order.json --id daily --delay 5m
  repram-node queue add images dog.png --id dog --result-ttl 10m --time-limit 5m
  ls photos | repram-node queue add images --lines
  repram-node queue wait images dog --for 1m
  repram-node queue cancel images dog
  repram-node queue ls
  repram-node queue stats reports
  repram-node queue tasks reports --state running
  repram-node queue requeue reports daily
  repram-node queue restore reports daily

There is nothing to create. A task has at most 60 KiB. If its id is still queued, "add" adds nothing and
exits with 0. "wait" exits with 3 if the task was set aside, was cancelled or has expired, and with 1 if it
is unknown or has not ended. To run the tasks, see "repram-node help work".

"add --lines" skips empty lines. It prints the ids, or their number on a terminal. With --json, it prints an
object for each line. It fails unless every task is queued. It names the lines that failed, and if it stops early,
the line to resume from.`,
  work: `
Examples:
  repram-node work images --concurrency 4 -- ./resize.sh
  repram-node work images -- sh -c 'name=$(cat); echo "$REPRAM_TASK_ID: $name"'
  repram-node work mails --postpone-on 75 --set-aside-on 65,67 -- ./send.sh

The command gets the task on stdin, and the variables REPRAM_TASK_ID, REPRAM_TASK_ATTEMPTS and REPRAM_FENCE.
No newline is added, so use name=$(cat): the shell's "read" fails without one, and "while read" skips the task.

Exit code 0 means that the task is done, and stdout is its result. Otherwise the task is retried, and its error
has the exit code and the end of stderr. A cancel, a time limit or a lost lease stops the command and its children.

After SIGINT or SIGTERM, the worker lets running commands finish and exits with 0. A second signal stops them.
Interrupted tasks use no attempt. Exits with 1 if stdout is closed, and with 126 or 127 if the command can't be run.`,
  mcp: `
Examples:
  repram-node mcp
  REPRAM_URL=http://10.0.0.1:8080 repram-node mcp
  REPRAM_PEERS=10.0.0.1:8080 repram-node mcp
  repram-node mcp --peers 10.0.0.1 --follow team/
  repram-node mcp --peers 10.0.0.1 --print-client-config

Configure your agent with: {"command": "repram-node", "args": ["mcp"]}. A desktop app may need the absolute paths
from --print-client-config. Don't use --release-on-exit if your client starts a process for each call.

With REPRAM_URL or --follow, the server is a client of existing nodes. Otherwise it embeds a node, which accepts the
same options as "start". The server exits when stdin is closed.`,
  ls: `
Examples:
  repram-node ls photos/
  repram-node ls --long
  repram-node ls --all --json

Control characters in keys are escaped. Use --json to get the exact keys. In a pipe, --long prints the size in
bytes, the remaining TTL in seconds, and the key.`,
  watch: `
Examples:
  repram-node watch
  repram-node watch --kinds evicted,left --url 10.0.0.1:8080
  repram-node watch --keys photos/
  repram-node watch --json | jq -r 'select(.kind == "evicted").member.id'

Runs until Ctrl-C, and reconnects if the connection drops. On another node, it prints a gap and that node's recent
events, so an event may appear twice. Prints JSON lines if stdout is not a terminal.`,
  nodes: `
Examples:
  repram-node nodes ls
  repram-node nodes show node-b
  repram-node nodes rm node-b
  repram-node nodes rm --dead
  repram-node nodes rm node-b --yes --url 10.0.0.1:8080,10.0.0.2:8080

"rm" waits for the removal to finish. It exits with 3 if it fails, and with 4 if the request is rejected.
If the node requires an admin token, set REPRAM_ADMIN_TOKEN or REPRAM_ADMIN_TOKEN_FILE.`,
  operations: `
Examples:
  repram-node operations ls
  repram-node operations watch "$(repram-node nodes rm node-b --yes --no-wait)"
  repram-node operations watch --json | jq -r 'select(.state == "failed").target'`,
  group: `
Examples:
  repram-node group status
  repram-node group plan --url 10.0.0.1:8080
  repram-node group pause managers

You can omit the name if there is only one group.`,
  migrate: `
Examples:
  repram-node migrate start node-c node-d --dry-run
  repram-node migrate start node-c node-d --url 10.0.0.1:8080
  repram-node migrate status
  repram-node migrate cancel "$(repram-node migrate start node-c node-d --yes --no-wait)"

Both nodes need a data directory. Exits with 3 if the migration fails, and with 4 if the request is rejected.`,
  'join-token': `
Examples:
  repram-node join-token --once > join-token
  repram-node start --join-token-file join-token

A token lets a new node join, so treat it like a password. Tokens are signed with the cluster secret,
so the cluster must have one.`,
  join: `
Examples:
  repram-node join join-token --url http://localhost:8080
  repram-node join-token --url 10.0.0.1:8080 | repram-node join

Use this for a node that was started without seeds. The node keeps its data.`,
  next: `
Examples:
  repram-node next --url 10.0.0.1:8080,10.0.0.2:8080,10.0.0.3:8080
  repram-node next --wait 5m && systemctl --host 10.0.0.2 restart repram-node

Prints "yes" or "no" with the reason. Exits with 0 for yes and 1 for no.`,
  merge: `
Examples:
  repram-node merge node-b1.example:8080 --url node-a1.example:8080

The node at --url and the rest of its cluster join the other cluster. If both clusters have the same key,
the later write wins.`,
  begin: `
Examples:
  repram-node begin --url http://localhost:8080

Use this when locks are blocked after a crash, or when a node can't tell whether its cluster already exists. "status" shows the reason. First make sure that no program still holds an old lock, and that the missing nodes have stopped.`,
  drain: `
Examples:
  repram-node drain --url 10.0.0.2:8080
  repram-node drain --yes --url 10.0.0.2:8080,10.0.0.1:8080

Drains the first node in --url. Any other nodes are used to get the result after it has stopped.`,
  omega: `
Examples:
  repram-node omega keygen --out omega.key
  repram-node omega sign --key-file omega.key --nodes a.example.org:8080,b.example.org:8080 --lifetime 168h
  repram-node omega verify --pubkey KEY "$(dig +short TXT _roots.example.org)"
  repram-node omega refresh --url http://a.example.org:8080
  repram-node omega show --url http://a.example.org:8080
  repram-node omega show --pubkey KEY
  repram-node omega serve --domain net.internal --nodes-file roots.txt --dns-listen 10.0.0.2:53

"verify" prints an error code and the reason to stderr for each invalid list. It exits with 1 if no list is valid.`,
  tls: `
Examples:
  repram-node tls init --nodes a.example.org,b.example.org,10.0.0.3
  repram-node tls init --nodes d.example.org+10.0.0.4 --ca-dir tls

The first example creates a CA, and the second uses it to add a node. Keep tls/ca.key off the nodes,
because it can sign new certificates. Every certificate is also valid for localhost, for local commands.`,
  completion: `
Examples:
  eval "$(repram-node completion bash)"
  source <(repram-node completion zsh)
  repram-node completion fish | source

Keys are completed too, using the node in --url or REPRAM_URL.`,
  man: `
Examples:
  repram-node man | man -l -
  repram-node man > ~/.local/share/man/man1/repram-node.1

The manual covers every command and option, and the exit codes.`,
};

/** Finds a command by its name or an alias. */
export function commandNamed({ commands }: Command, word = ''): Command | undefined {
  return commands.find((command) => command.name() === word || command.aliases().includes(word));
}
