#!/usr/bin/env bash
# Builds a git revision in an empty folder: scripts/build-revision.sh REVISION build/NAME
set -euo pipefail
cd "$(dirname "$0")/.."

git archive "$1" | tar -x -C "$2"
download=$PWD/scripts/download.mjs
cd "$2"
# The revision gets its own runtime packages. Its development packages would take half a minute to install, so it uses
# ours, which Node.js finds in a parent folder. Our typings may not fit its code, so we skip the type check.
"$download" npm ci --omit=dev --ignore-scripts --prefer-offline --no-audit --silent
ln -s ../../../node_modules/typescript node_modules/typescript
mv tsconfig.json tsconfig.checked.json
echo '{ "extends": "./tsconfig.checked.json", "compilerOptions": { "noCheck": true } }' >tsconfig.json
node scripts/build.mjs
