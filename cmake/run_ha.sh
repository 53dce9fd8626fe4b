#!/bin/bash
# Starts a primary, two replicas and three sentinels on loopback, until Ctrl-C (docs/guides/REPLICATION.md).
# Usage: cmake/run_ha.sh [DIRECTORY [three data ports, three sentinel ports]]
# A second run on the same directory keeps the data and the roles. BASALT_SERVER names a binary to use instead of building one.
set -eu
case $# in
0 | 1) ports=(6379 6380 6381 26379 26380 26381) ;;
7) ports=("${@:2}") ;;
*) echo "usage: $0 [DIRECTORY [three data ports, three sentinel ports]]" >&2; exit 2 ;;
esac
root=$(dirname "$0")/..
directory=$(realpath -m "${1:-$root/data/ha}")
. "$root/cmake/local_nodes.sh"

# busy-reply-threshold is below down-after-milliseconds, so that a long command causes no failover.
data=("shards 2" "appendonly yes" "repl-diskless-sync-delay 0" "shutdown-on-sigterm force" "busy-reply-threshold 2000")
start "${ports[0]}" "" "${data[@]}"
for port in "${ports[@]:1:2}"; do
    start "$port" "" "${data[@]}" "replicaof 127.0.0.1 ${ports[0]}"
done
for port in "${ports[@]:3}"; do
    start "$port" --sentinel "sentinel monitor cache 127.0.0.1 ${ports[0]} 2" "sentinel down-after-milliseconds cache 3000" \
        "sentinel failover-timeout cache 10000"
done
echo "Data nodes: ports ${ports[*]:0:3}. Sentinels of 'cache': ports ${ports[*]:3}. Files and logs: $directory. Ctrl-C stops them."
wait
