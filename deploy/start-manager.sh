#!/bin/sh
# Starts managers on this machine. Set --heal-command to: start-manager.sh DIRECTORY
# Each manager's pid file and log are stored in DIRECTORY.
cd "$1" || exit 1
id=$REPRAM_LOGICAL_ID-$REPRAM_HEAL_START

# Checks the command line, because kill -0 also finds zombies and reused pids.
runs() {
  pid=$(cat "$1") && { tr '\0' ' ' <"/proc/$pid/cmdline" || ps -ww -o args= -p "$pid"; } |
    grep -qF -e "--node-id ${1%.pid} "
} 2>/dev/null

case $2 in
  start)
    # A start may arrive twice, so each process gets its own suffix.
    REPRAM_HEAL_START=$REPRAM_HEAL_START-$$ repram-node --node-id "$id-$$" --http-port 0 >"$id-$$.log" 2>&1 &
    echo $! >"$id-$$.pid"
    ;;
  describe)
    for file in "$id.pid" "$id"-*.pid; do runs "$file" && exit 0; done
    exit 3
    ;;
  destroy)
    for file in "$id.pid" "$id"-*.pid; do
      if runs "$file"; then kill "$pid" || exit 1; fi
      rm -f "$file"
    done
    ;;
esac
