#!/bin/sh
# Redis 8.8.0: LSET on a short list uses only the low 32 bits of its index.
#
# An index far beyond the end overwrites an element instead of giving "index out of range", which Redis 7.0 gives. LINDEX
# with the same index finds nothing. Output seen:
#   lset=OK lindex= list=a changed c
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

cli() { redis-cli -s socket "$@"; }
cli RPUSH list a b c >/dev/null
seen="lset=$(cli LSET list 4294967297 changed) lindex=$(cli LINDEX list 4294967297) list=$(cli LRANGE list 0 -1 | xargs)"
echo "$seen"
[ "$seen" = "lset=OK lindex= list=a changed c" ]
