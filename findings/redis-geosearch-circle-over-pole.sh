#!/bin/sh
# Redis 8.8.0: GEOSEARCH BYRADIUS can lose a nearby member when the radius grows until the circle contains a pole.
#
# The members are at 85 N, 1 E and 1 W, which is 19 km apart. Members seen around the eastern one:
#   500 km: east west; 600 km: east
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

redis-cli -s socket GEOADD g 1 85 east -1 85 west >/dev/null
search() { redis-cli -s socket GEOSEARCH g FROMMEMBER east BYRADIUS "$1" km ASC | xargs; }
seen="500 km: $(search 500); 600 km: $(search 600)"
echo "$seen"
[ "$seen" = "500 km: east west; 600 km: east" ]
