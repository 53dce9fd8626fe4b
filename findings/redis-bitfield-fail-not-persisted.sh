#!/bin/sh
# Redis 8.8.0: a BITFIELD whose only write fails under OVERFLOW FAIL still creates the key, but is not written to the AOF.
#
# The key exists until the AOF is loaded. Output seen:
#   before=1 after=0
# Needs micromamba. Fails if the output changes.
set -eu
work=$(mktemp -d)
pid=
trap 'kill $pid 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"
micromamba create -y -q -p "$work/env" -c conda-forge redis-server=8.8.0 >/dev/null
PATH=$work/env/bin:$PATH

redis-server --port 0 --unixsocket socket --save '' --logfile log --appendonly yes --enable-debug-command yes &
pid=$!
for _ in $(seq 300); do [ -S socket ] || sleep 0.1; done

cli() { redis-cli -s socket "$@"; }
cli BITFIELD counter OVERFLOW FAIL INCRBY u2 0 4 >/dev/null
before=$(cli EXISTS counter)
cli DEBUG LOADAOF >/dev/null
seen="before=$before after=$(cli EXISTS counter)"
echo "$seen"
[ "$seen" = "before=1 after=0" ]
