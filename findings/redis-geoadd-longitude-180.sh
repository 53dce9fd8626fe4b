#!/bin/sh
# Redis 8.8.0: GEOADD accepts longitude 180, but stores a score above the 52 bits of a geohash. A search from nearby misses the member.
#
# Longitudes 180 and -180 are the same meridian. Seen for a member on each, within 10 km of longitude 179.99:
#   found: minus; above 52 bits: plus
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

redis-cli -s socket GEOADD g 180 0 plus -180 0 minus >/dev/null
found=$(redis-cli -s socket GEOSEARCH g FROMLONLAT 179.99 0 BYRADIUS 10 km | xargs)
seen="found: $found; above 52 bits: $(redis-cli -s socket ZRANGEBYSCORE g $((1 << 52)) +inf | xargs)"
echo "$seen"
[ "$seen" = "found: minus; above 52 bits: plus" ]
