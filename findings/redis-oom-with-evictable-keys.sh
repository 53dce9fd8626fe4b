#!/bin/sh
# Redis 8.8.0: under allkeys-lru, large values that replace small ones get OOM errors, although thousands of keys could be evicted.
#
# The cache of 16 MB has 66,000 values of 100 B. One client then writes 400 values of 100 kB, one at a time. Valkey 9.1.0 accepts
# them all. Redis refuses about 280. Seen:
#   redis: refused some, with many keys left; valkey: refused none
# Needs micromamba. Fails if the output changes.
set -eu
work=$(mktemp -d)
pid=
trap 'kill $pid 2>/dev/null || true; wait; rm -rf "$work"' EXIT
cd "$work"
micromamba create -y -q -p "$work/redis" -c conda-forge redis-server=8.8.0 >/dev/null
micromamba create -y -q -p "$work/valkey" -c conda-forge valkey-server=9.1.0 >/dev/null
cli() { redis/bin/redis-cli -s socket "$@"; }
head -c 100000 /dev/zero >value

# Sets `result`.
try() {
    "$1/bin/$1-server" --port 0 --unixsocket socket --save '' --logfile log --maxmemory 16mb --maxmemory-policy allkeys-lru &
    pid=$!
    for _ in $(seq 300); do [ -S socket ] || sleep 0.1; done
    cli EVAL "for i = 1, 66000 do redis.call('set', 's' .. i, string.rep('x', 100)) end" 0 >/dev/null
    result="refused none"
    for i in $(seq 400); do
        if cli -x SET "large$i" <value | grep -q '^OOM' && [ "$(cli DBSIZE)" -gt 1000 ]; then
            result="refused some, with many keys left"
        fi
    done
    kill $pid
    wait
}

try redis
seen="redis: $result"
try valkey
seen="$seen; valkey: $result"
echo "$seen"
[ "$seen" = "redis: refused some, with many keys left; valkey: refused none" ]
