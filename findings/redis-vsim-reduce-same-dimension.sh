#!/bin/sh
# Redis 8.8.0: if REDUCE keeps the dimension, VADD projects its vector but VSIM does not project the query.
#
# A search for the very vector that was added should score 1. Scores seen, to two digits, for three components:
#   REDUCE 2: 1.00; REDUCE 3: 0.71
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

score() {
    redis-cli -s socket VADD "v$1" REDUCE "$1" VALUES 3 1 2 3 e NOQUANT >/dev/null
    redis-cli -s socket VSIM "v$1" VALUES 3 1 2 3 WITHSCORES | awk 'NR == 2 { printf "%.2f", $1 }'
}
seen="REDUCE 2: $(score 2); REDUCE 3: $(score 3)"
echo "$seen"
[ "$seen" = "REDUCE 2: 1.00; REDUCE 3: 0.71" ]
