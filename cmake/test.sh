#!/bin/sh
# The second command of the README.
set -eu
cd "$(dirname "$0")/.."

case "${1:-}" in
-h | --help)
    cat <<'USAGE'
Usage: cmake/test.sh [quick|ci|long] [STAGE...]
       cmake/test.sh area NAME...
       cmake/test.sh --list

Installs missing packages, builds, and runs tests.

  quick       the checks to run before a commit
  ci          every kind of test, with little repetition (the default)
  long        every configuration, analysers and soak runs; takes hours
  STAGE       runs only this stage of the tier, for example: cmake/test.sh asan
  area NAME   the tests with NAME in their path, on the debug build, for example: cmake/test.sh area lists
  --list      lists the stages

docs/CONTRIBUTING.md describes the tests.
USAGE
    exit 0
    ;;
--list) exec /usr/bin/python3 test/ci/ci.py --list ;;
esac

cmake/setup.sh test
[ "${1:-}" != long ] || cmake/setup.sh long
exec /usr/bin/python3 test/ci/ci.py "$@"
