#!/bin/sh
# Installs the test dependencies and runs one tier of tests; see docs/internals/TESTING.md.
# Usage: cmake/test.sh [quick|ci|long] [STAGE...] [--list] [--line-tables]
set -eu
cd "$(dirname "$0")/.."

cmake/setup.sh test
[ "${1:-}" != long ] || cmake/setup.sh long
exec /usr/bin/python3 cmake/ci.py "$@"
