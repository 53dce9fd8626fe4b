#!/bin/sh
# Redis 8.8.0: CLUSTER MIGRATION IMPORT can fail with WRONGPASS although both nodes already list each other as connected.
#
# The nodes agree on the internal secret only with a later heartbeat, up to a second after the handshake. Which node must
# learn the other's secret is random, so the script tries up to twelve pairs. Output seen:
#   last_error contains: WRONGPASS invalid internal password
# Needs micromamba, and the ports 7701, 7702, 17701 and 17702. Fails if the output changes.
set -eu
work=$(mktemp -d)
pids=
trap 'kill $pids 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"
micromamba create -y -q -p "$work/env" -c conda-forge redis-server=8.8.0 >/dev/null
PATH=$work/env/bin:$PATH

wait_for() { # PORT PATTERN COMMAND...
    port=$1 pattern=$2
    shift 2
    for _ in $(seq 1000); do
        redis-cli -p "$port" "$@" 2>/dev/null | grep -q "$pattern" && return
        sleep 0.01
    done
    return 1
}

for pair in $(seq 12); do
    for port in 7701 7702; do
        mkdir $pair-$port
        redis-server --bind 127.0.0.1 --port $port --dir $pair-$port --logfile log --cluster-enabled yes --save '' &
        pids="$pids $!"
        wait_for $port PONG PING
    done
    redis-cli -p 7701 CLUSTER ADDSLOTSRANGE 0 16383 >/dev/null
    wait_for 7701 cluster_state:ok CLUSTER INFO
    redis-cli -p 7702 CLUSTER MEET 127.0.0.1 7701 >/dev/null
    wait_for 7702 ":7701@.* connected 0-16383" CLUSTER NODES
    wait_for 7701 ":7702@.* master .* connected" CLUSTER NODES
    redis-cli -p 7702 CLUSTER MIGRATION IMPORT 0 9 >/dev/null
    wait_for 7702 "^failed\|^completed" CLUSTER MIGRATION STATUS ALL
    if redis-cli -p 7702 CLUSTER MIGRATION STATUS ALL | grep -q "WRONGPASS invalid internal password"; then
        echo "last_error contains: WRONGPASS invalid internal password"
        exit 0
    fi
    kill $pids
    wait
    pids=
done
exit 1
