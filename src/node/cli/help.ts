import { Option } from 'commander';
import type { Completion } from '../config/value-types.js';
import { EXIT_MEANINGS } from './errors.js';

/** An option with completions for its value. */
export class CliOption extends Option {
  completion: Completion | undefined;

  completedWith(completion: Completion | undefined): this {
    this.completion = completion;
    return this;
  }
}

/** The text after the help of each command. */
export const EXAMPLES: Readonly<Record<string, string>> = {
  'repram-node': `
Examples:
  repram-node                                           a node of its own on port 8080
  repram-node --peers 10.0.0.1:8080,[2001:db8::1]:8080  a node that joins two others
  repram-node --config repram.toml --print-config       what a node would start with
  echo hello | repram-node put greeting -               write a value
  repram-node get greeting                              read it back

Flags go before REPRAM_* variables, these before the file given with --config, this before defaults.
Exit codes: ${Object.entries(EXIT_MEANINGS)
    .map((entry) => entry.join(' '))
    .join(', ')}.`,
  start: `
Examples:
  repram-node start --http-port 8081 --peers localhost:8080
  REPRAM_CLUSTER_SECRET_FILE=/run/secrets/repram repram-node start --network private
  repram-node start --print-config --json`,
  status: `
Examples:
  repram-node status
  repram-node status --url [2001:db8::1]:8080 --json`,
  peers: `
Examples:
  repram-node peers
  repram-node peers --url 10.0.0.1:8080 | cut -f 1`,
  get: `
Examples:
  repram-node get greeting
  repram-node get photo --output photo.jpg
  repram-node get greeting --json

The exit code is 1 where the value is missing or has expired, and 5 where no node could say so.`,
  wait: `
Examples:
  repram-node wait result
  repram-node wait result --timeout 5m --url 10.0.0.1:8080,10.0.0.2:8080

The exit code is 1 where no value came in time.`,
  exists: `
Examples:
  repram-node exists greeting
  if repram-node exists greeting --quiet; then echo there; fi

The exit code is 0 where there is a value, and 1 where there is none.`,
  bench: `
Examples:
  repram-node bench
  repram-node bench --count 10000 --size 1024 --url localhost:8080,localhost:8081,localhost:8082

It leaves the values that it wrote to expire. A node takes 100 requests a second from one address unless --rate-limit
says otherwise, and then that is what is measured.`,
  put: `
Examples:
  repram-node put greeting hello --ttl 10m
  repram-node put photo --file photo.jpg
  tar c notes | repram-node put notes -
  repram-node put leader "$HOSTNAME" --if-absent --ttl 1m
  repram-node put plan 'second draft' --if-match "$(repram-node get plan --json | jq -r .etag)"

Prints "stored" once a quorum holds the value. Prints "pending", still with exit code 0, where the node holds it
but its quorum did not confirm in time. Says on stderr where the node raised or cut the lifetime.
The exit code is 1 where the condition does not hold, and 5 where no node can say whether the value was written.`,
  rm: `
Examples:
  repram-node rm greeting
  repram-node rm plan --if-match "$(repram-node get plan --json | jq -r .etag)"

The exit code is 1 where there is no such value, and 5 where no node can say whether it was deleted.`,
  claim: `
Examples:
  repram-node claim nightly-backup --wait 0 -- ./backup.sh --all
  repram-node claim deploy --ttl 1m --wait 10m -- sh -c 'echo "number $REPRAM_FENCE" && make deploy'

The exit code is that of the command, 1 where somebody else held the name, and 126 or 127 where the command cannot be run.
Where the name is lost, the command gets SIGTERM, and after 5 seconds SIGKILL; the exit code is not 0 then.`,
  mcp: `
Examples:
  repram-node mcp                                       with a node of its own
  REPRAM_URL=http://10.0.0.1:8080 repram-node mcp       with the notes of that node
  REPRAM_PEERS=10.0.0.1:8080 repram-node mcp            with a node of its own that joins others

An agent starts it, and ends it by closing stdin. Its configuration: {"command": "repram-node", "args": ["mcp"]}
The node of its own takes the options of start.`,
  ls: `
Examples:
  repram-node ls --prefix photos/
  repram-node ls --all --json

Control characters in keys are escaped; --json gives keys exactly.`,
  watch: `
Examples:
  repram-node watch
  repram-node watch --kinds evicted,left --url 10.0.0.1:8080
  repram-node watch --keys photos/
  repram-node watch --json | jq -r 'select(.kind == "evicted").member.id'

Goes on until Ctrl-C, also when the node is away for a while. Prints JSON lines where stdout is no terminal.`,
  nodes: `
Examples:
  repram-node nodes ls
  repram-node nodes show node-b
  repram-node nodes rm node-b
  repram-node nodes rm node-b --yes --url 10.0.0.1:8080,10.0.0.2:8080

rm follows the task to its end. The exit code is 3 where the task failed, and 4 where the node refuses to begin it.
A node that has an admin token wants it from REPRAM_ADMIN_TOKEN or REPRAM_ADMIN_TOKEN_FILE.`,
  tasks: `
Examples:
  repram-node tasks ls
  repram-node tasks watch "$(repram-node nodes rm node-b --yes --no-wait)"
  repram-node tasks watch --json | jq -r 'select(.state == "failed").target'`,
  group: `
Examples:
  repram-node group status
  repram-node group plan --url 10.0.0.1:8080
  repram-node group pause managers

The name may be left out where there is one group.`,
  migrate: `
Examples:
  repram-node migrate start node-c node-d --dry-run
  repram-node migrate start node-c node-d --url 10.0.0.1:8080
  repram-node migrate status
  repram-node migrate cancel "$(repram-node migrate start node-c node-d --yes --no-wait)"

Both nodes need a --data-dir. The exit code is 3 where the migration failed, and 4 where the node refuses to begin it.`,
  'join-token': `
Examples:
  repram-node join-token --once > join-token
  repram-node start --join-token-file join-token

Who has the token may join: keep it like a password. The cluster needs a secret to sign it with.`,
  join: `
Examples:
  repram-node join join-token --url http://localhost:8080
  repram-node join-token --url 10.0.0.1:8080 | repram-node join

For a node that was started without seeds. What it holds, it keeps.`,
  next: `
Examples:
  repram-node next --url 10.0.0.1:8080,10.0.0.2:8080,10.0.0.3:8080
  repram-node next --wait 5m && systemctl --host 10.0.0.2 restart repram-node

The exit code is 0 for yes and 1 for no. The one line says why.`,
  merge: `
Examples:
  repram-node merge node-b1.example:8080 --url node-a1.example:8080

All members of the node at --url follow it into the other cluster. If both clusters hold a key, the later write wins.`,
  begin: `
Examples:
  repram-node begin --url http://localhost:8080

For a node that waits, since it cannot tell whether there is a cluster or an enclave for it: /readyz?verbose says why.`,
  drain: `
Examples:
  repram-node drain --url 10.0.0.2:8080
  repram-node drain --yes --url 10.0.0.2:8080,10.0.0.1:8080

Drains the first node. Others tell how it went once that one is gone.`,
  omega: `
Examples:
  repram-node omega keygen --out omega.key
  repram-node omega sign --key-file omega.key --nodes a.example.org:8080,b.example.org:8080 --lifetime 168h
  repram-node omega verify --pubkey KEY "$(dig +short TXT _roots.example.org)"
  repram-node omega show --url http://a.example.org:8080
  repram-node omega show --pubkey KEY
  repram-node omega serve --domain net.internal --nodes-file roots.txt --dns-listen 10.0.0.2:53

The exit code of verify is 1 where the list is bad; the line on stderr begins with the reason.`,
  tls: `
Examples:
  repram-node tls init --nodes a.example.org,b.example.org,10.0.0.3
  repram-node tls init --nodes d.example.org+10.0.0.4 --ca-dir tls

The second adds a node to the CA that the first has made. tls/ca.key signs for new nodes: keep it away from the others.
Each certificate also counts for localhost, so that commands on the machine of the node reach it.`,
  completion: `
Examples:
  source <(repram-node completion bash)
  source <(repram-node completion zsh)
  repram-node completion fish | source

Keys are completed too, by the node that --url or REPRAM_URL names.`,
  man: `
Examples:
  repram-node man | man -l -
  repram-node man > ~/.local/share/man/man1/repram-node.1`,
};
