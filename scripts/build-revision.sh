#!/usr/bin/env bash
# Builds a git revision in an empty folder: scripts/build-revision.sh REVISION build/NAME
set -euo pipefail
cd "$(dirname "$0")/.."

git archive "$1" | tar -x -C "$2"
download=$PWD/scripts/download.mjs
cd "$2"
# A revision bundles some of its development packages, so it needs its own.
"$download" npm ci --ignore-scripts --prefer-offline --no-audit --silent
# The type check would only take time.
mv tsconfig.json tsconfig.checked.json
echo '{ "extends": "./tsconfig.checked.json", "compilerOptions": { "noCheck": true } }' >tsconfig.json
node scripts/build.mjs
