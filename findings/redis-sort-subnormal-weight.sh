#!/bin/sh
# Redis 7.0.12: SORT refuses a subnormal number, which Redis 8.8.0 accepts.
#
# An ordinary SORT that follows in the same transaction is refused too. Output seen:
#   errors=2
# Needs micromamba. Fails if the output changes.
set -eu
work=$(mktemp -d)
pid=
trap 'kill $pid 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"
micromamba create -y -q -p "$work/env" -c conda-forge redis-server=7.0.12 >/dev/null
PATH=$work/env/bin:$PATH

redis-server --port 0 --unixsocket socket --save '' --logfile log &
pid=$!
for _ in $(seq 300); do [ -S socket ] || sleep 0.1; done

seen="errors=$(printf '%s\n' 'RPUSH tiny 1e-320' 'RPUSH plain 0.5' MULTI 'SORT tiny' 'SORT plain' EXEC |
    redis-cli -s socket | grep -c "can't be converted")"
echo "$seen"
[ "$seen" = "errors=2" ]
