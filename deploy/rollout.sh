#!/bin/sh
# Runs a command for each node in turn, and stops if continuing could lose values:
#   rollout.sh 'ssh $host sudo systemctl restart repram-node' node-a:8080 node-b:8080 node-c:8080
# The command runs in a shell with $host and $node set. Set REPRAM_ADMIN_TOKEN_FILE to the file with the admin token.
set -eu
if [ $# -lt 2 ]; then
  echo 'usage: rollout.sh COMMAND NODE...' >&2
  exit 2
fi
restart=$1
shift
all=$(IFS=,; echo "$*")
count=0
for node in "$@"; do
  repram-node next --url "$all" --wait "${WAIT:-5m}"
  count=$((count + 1))
  echo "rollout.sh: restarting $node ($count of $#)" >&2
  host=${node#*://}
  host=${host%:*} node=$node sh -c "$restart" || {
    code=$?
    echo "rollout.sh: stopping, because the command for $node exited with $code" >&2
    exit $code
  }
done
repram-node next --url "$all" --wait "${WAIT:-5m}"
