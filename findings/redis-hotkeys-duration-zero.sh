#!/bin/sh
# Redis 8.8.0: HOTKEYS HELP gives 0 as the default of DURATION, meaning no limit, but HOTKEYS START refuses that value.
#
# A client that passes the documented default must leave the option out instead. Output seen:
#   ERR DURATION must be between 1 and 1000000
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

redis-cli -s socket HOTKEYS HELP | grep -A 1 '\* DURATION' | grep -q 'Default: 0'
seen=$(redis-cli -s socket HOTKEYS START METRICS 1 CPU DURATION 0)
echo "$seen"
[ "$seen" = "ERR DURATION must be between 1 and 1000000" ]
