#!/bin/sh
# Redis 8.8.0: AROP reads some decimals as doubles and others as long doubles, and prints both with 17 digits.
#
# The maximum of a single element is then not always that element, although ARGET returns it unchanged. Output seen
# for 0.007 and 0.008:
#   0.007 0.0080000000000000002
# Needs micromamba. Fails if the output changes.
set -eu
work=$(mktemp -d)
pid=
trap 'kill $pid 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"
micromamba create -y -q -p "$work/env" -c conda-forge redis-server=8.8.0 >/dev/null
PATH=$work/env/bin:$PATH

redis-server --port 0 --unixsocket socket --save '' --logfile log &
pid=$!
for _ in $(seq 300); do [ -S socket ] || sleep 0.1; done

redis-cli -s socket ARSET a 0 0.007 0.008 >/dev/null
[ "$(redis-cli -s socket ARGET a 1)" = 0.008 ]
seen="$(redis-cli -s socket AROP a 0 0 MAX) $(redis-cli -s socket AROP a 1 1 MAX)"
echo "$seen"
[ "$seen" = "0.007 0.0080000000000000002" ]
