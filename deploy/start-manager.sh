#!/bin/sh
# Starts managers on this machine. Set --heal-command to: start-manager.sh DIRECTORY
# Each manager's pid file and log are stored in DIRECTORY.
cd "$1" || exit 1
id=$REPRAM_LOGICAL_ID-$REPRAM_HEAL_START

runs() {
  kill -0 "$(cat "$id.pid")" 2>/dev/null
}

case $2 in
  start)
    repram-node --node-id "$id" --http-port 0 >"$id.log" 2>&1 &
    echo $! >"$id.pid"
    ;;
  describe)
    runs || exit 3
    ;;
  destroy)
    if runs; then kill "$(cat "$id.pid")"; fi
    rm -f "$id.pid"
    ;;
esac
