#!/bin/sh
# Sets the machine up, builds the optimised server and starts it on port 6379 with its data in ./data.
# Arguments are the server's: `cmake/run.sh basalt.conf --port 7000`.
set -eu
cd "$(dirname "$0")/.."

cmake/setup.sh build
command -v redis-cli >/dev/null || cmake/setup.sh client || echo "run: continuing without redis-cli" >&2
cmake --preset release >/dev/null
cmake --build build/release --target basalt-server

# The configuration file must come first; later options override it.
config=
case "${1:-}" in
'' | -*) ;;
*) config=$1; shift ;;
esac
mkdir -p data
exec build/release/basalt-server ${config:+"$config"} --port 6379 --dir data "$@"
