#!/bin/sh
# The first command of the README.
set -eu
cd "$(dirname "$0")/.."

case "${1:-}" in
-h | --help)
    cat <<'USAGE'
Usage: cmake/run.sh [CONFIG_FILE] [--DIRECTIVE VALUE]...

Installs missing Debian packages, builds the optimised server, and starts it.
The server listens on port 6379 and keeps its files in ./data. Only --port and --dir
change that; the lines `port` and `dir` of a configuration file do not.
Relative paths start at the root of the repository.

Examples:
  cmake/run.sh
  cmake/run.sh --port 7000 --shards 4 --appendonly yes
  cmake/run.sh /etc/redis/redis.conf --maxmemory 4gb

docs/reference/CONFIG.md lists the directives. After the first build,
`build/release/basalt-server --help` shows the server's other options.
USAGE
    exit 0
    ;;
esac

cmake/build.sh
command -v redis-cli >/dev/null || cmake/setup.sh client || echo "basalt: continuing without redis-cli" >&2

# The configuration file must come first; later options override it.
config=
case "${1:-}" in
'' | -*) ;;
*) config=$1; shift ;;
esac
mkdir -p data
exec build/release/basalt-server ${config:+"$config"} --port 6379 --dir data "$@"
