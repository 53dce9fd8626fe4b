#!/bin/sh
# Redis 8.8.0: a replica that won an election a short while ago wins its next CLUSTER FAILOVER without asking for votes.
#
# Fail over from A to B, back to A, and to B again, within twice cluster-node-timeout. B reuses the votes and the epoch of
# its first election and becomes a primary. That epoch is below A's, so B is demoted again within milliseconds, while
# A keeps writes paused for ten seconds. The command replies OK each time. Output seen:
#   elections started by B: 1, won: 2; final role of B: slave
# Needs micromamba, and the ports 7701 to 7704 and 17701 to 17704. Fails if the output changes.
set -eu
work=$(mktemp -d)
pids=
trap 'kill $pids 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"
micromamba create -y -q -p "$work/env" -c conda-forge redis-server=8.8.0 >/dev/null
PATH=$work/env/bin:$PATH
A=7701 B=7704

wait_for() { # PORT PATTERN COMMAND...
    port=$1 pattern=$2
    shift 2
    for _ in $(seq 300); do
        redis-cli -p "$port" "$@" 2>/dev/null | grep -q "$pattern" && return
        sleep 0.1
    done
    return 1
}

for port in 7701 7702 7703 7704; do
    mkdir $port
    redis-server --bind 127.0.0.1 --port $port --dir $port --logfile log --cluster-enabled yes --cluster-node-timeout 60000 \
        --cluster-ping-interval 100 --repl-diskless-sync-delay 0 &
    pids="$pids $!"
    wait_for $port PONG PING
done
redis-cli --cluster create 127.0.0.1:7701 127.0.0.1:7702 127.0.0.1:7703 --cluster-yes >/dev/null
redis-cli --cluster add-node 127.0.0.1:$B 127.0.0.1:$A --cluster-slave --cluster-master-id "$(redis-cli -p $A CLUSTER MYID)" >/dev/null

for replica in $B $A $B; do
    wait_for $replica master_link_status:up INFO replication
    for port in 7702 7703; do wait_for $port ":$replica@.* slave .* connected" CLUSTER NODES; done
    redis-cli -p $replica CLUSTER FAILOVER >/dev/null
    sleep 3
done

seen="elections started by B: $(grep -c 'Starting a failover election' $B/log), won: $(grep -c 'election won' $B/log)"
seen="$seen; final role of B: $(redis-cli -p $B ROLE | head -n 1)"
echo "$seen"
[ "$seen" = "elections started by B: 1, won: 2; final role of B: slave" ]
