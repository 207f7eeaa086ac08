#!/bin/sh
# Installs the systemd service on each machine over ssh, starts it unless it runs, and waits until all nodes are ready:
#   install-nodes.sh node-1 node-2 node-3
# Name every machine of the cluster, because the names become each node's seeds. Running nodes aren't restarted.
# docs/operate/replace-a-machine.md describes the files that this script reads from the current directory.
set -eu
if [ $# -eq 0 ]; then
  echo 'usage: install-nodes.sh HOST...' >&2
  exit 2
fi
units=$(dirname "$0")/systemd
peers=$(printf '"%s:8080", ' "$@")

config() {
  echo "node_id = \"$host\""
  echo "address = \"$host\""
  echo "peers = [${peers%, }]"
  echo 'client_tokens_file = "/etc/repram/client-tokens"'
  if [ -f "$host.join-token" ]; then echo 'join_token_file = "/etc/repram/join-token"'; fi
  cat node.toml
  if [ -f "$host.toml" ]; then cat "$host.toml"; fi
}

# Writes stdin to a file on the machine. It renames the file into place, because a running node may be reloading it.
send() {
  ssh "$host" "sudo install -D --mode $1 --group repram /dev/stdin $2.new && sudo mv $2.new $2"
}

# Check first, so that a missing file changes no machine.
for host in "$@"; do
  for file in node.toml cluster-secret admin-token client-tokens tls/ca.crt "tls/$host.crt" "tls/$host.key"; do
    if [ ! -r "$file" ]; then
      echo "install-nodes.sh: cannot read $file, which $host needs" >&2
      exit 2
    fi
  done
done

for host in "$@"; do
  ssh "$host" sudo groupadd --system --force repram
  config | send 644 /etc/repram/node.toml
  send 600 /etc/repram/cluster-secret <cluster-secret
  send 600 /etc/repram/admin-token <admin-token
  send 640 /etc/repram/client-tokens <client-tokens
  if [ -f "$host.join-token" ]; then send 640 /etc/repram/join-token <"$host.join-token"; fi
  send 640 /etc/repram/tls/ca.crt <tls/ca.crt
  send 640 /etc/repram/tls/node.crt <"tls/$host.crt"
  send 640 /etc/repram/tls/node.key <"tls/$host.key"
  send 644 /etc/systemd/system/repram-node.service <"$units/repram-node.service"
  send 644 /etc/systemd/system/repram-node.service.d/tls.conf <"$units/tls.conf"
  ssh "$host" 'sudo systemctl daemon-reload && sudo systemctl enable --now repram-node'
done

for host in "$@"; do
  url=https://$host:8080/readyz
  curl --fail --silent --retry 300 --retry-delay 1 --retry-all-errors --cacert tls/ca.crt "$url" >/dev/null || {
    echo "install-nodes.sh: $host isn't ready; see its log, or $url?verbose" >&2
    exit 1
  }
  echo "install-nodes.sh: $host is ready" >&2
done
