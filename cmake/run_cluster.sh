#!/bin/bash
# Starts a cluster of three primaries and three replicas on loopback, until Ctrl-C (docs/guides/CLUSTER.md).
# Usage: cmake/run_cluster.sh [DIRECTORY [FIRST_PORT]]
# The cluster bus uses each port plus 10000. A second run on the same directory keeps the data and the roles.
set -eu
[ $# -le 2 ] || { echo "usage: $0 [DIRECTORY [FIRST_PORT]]" >&2; exit 2; }
root=$(dirname "$0")/..
directory=$(realpath -m "${1:-$root/data/cluster}")
first=${2:-7000}
. "$root/cmake/local_nodes.sh"

# send NODE WORD...: prints the reply of node 0 to 5. Bash makes the connection, so redis-cli is not needed.
send() {
    { printf '%s\r\nQUIT\r\n' "${*:2}" >&0; tr -d '\r' | head -n -1; } <>"/dev/tcp/127.0.0.1/$((first + $1))"
}

# await PATTERN NODE WORD...: repeats the command until its reply matches, for at most a minute.
await() {
    local reply deadline=$((SECONDS + 60))
    until reply=$(send "${@:2}") && grep -q -- "$1" <<<"$reply"; do
        [ $SECONDS -lt $deadline ] || { echo "port $((first + $2)), ${*:3}: $reply; see $directory" >&2; exit 1; }
        sleep 0.1
    done
}

create() {
    for i in 0 1 2; do
        await '^+OK' $i CLUSTER SET-CONFIG-EPOCH $((i + 1))
        await '^+OK' $i CLUSTER ADDSLOTSRANGE $((i * 16384 / 3)) $(((i + 1) * 16384 / 3 - 1))
    done
    for i in 1 2 3 4 5; do
        await '^+OK' $i CLUSTER MEET 127.0.0.1 "$first"
    done
    for i in 0 1 2; do
        await '^+OK' $((i + 3)) CLUSTER REPLICATE "$(send $i CLUSTER MYID | tail -n 1)"
    done
}

for i in 0 1 2 3 4 5; do
    start $((first + i)) "" "cluster-enabled yes" "cluster-node-timeout 5000" "shards 2" "appendonly yes" \
        "repl-diskless-sync-delay 0" "shutdown-on-sigterm force"
done
[[ $(send 0 CLUSTER INFO) != *cluster_slots_assigned:0* ]] || create
for i in 0 1 2 3 4 5; do
    await cluster_state:ok $i CLUSTER INFO
    await '^master$\|^connected$' $i ROLE
done
echo "Cluster: ports $first to $((first + 5)). Files and logs: $directory. Ctrl-C stops it."
wait
