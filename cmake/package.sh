#!/bin/sh
# Builds build/release/basalt_VERSION_ARCH.deb and basalt-redis-compat_VERSION_all.deb for this Debian release. Arguments are those of cpack.
set -eu
cd "$(dirname "$0")/.."

cmake/setup.sh package
cmake --preset release >/dev/null
cmake --build build/release --target basalt-server
cd build/release
umask 022
exec cpack "$@"
