#!/bin/sh
# Runs a command for each node in turn, and stops if continuing could lose values:
#   rollout.sh 'ssh $host sudo systemctl restart repram-node' node-a:8080 node-b:8080 node-c:8080
# The command runs in a shell with $host and $node set. Set REPRAM_ADMIN_TOKEN_FILE to the file with the admin token.
set -eu
restart=$1
shift
all=$(IFS=,; echo "$*")
for node in "$@"; do
  repram-node next --url "$all" --wait "${WAIT:-5m}"
  host=${node#*://}
  host=${host%:*} node=$node sh -c "$restart"
done
repram-node next --url "$all" --wait "${WAIT:-5m}"
