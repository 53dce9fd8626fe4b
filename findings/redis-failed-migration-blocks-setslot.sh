#!/bin/sh
# Redis 8.8.0: after an atomic slot migration is canceled on its destination, the source counts no active task, yet refuses
# CLUSTER SETSLOT for that slot because of an "active" migration. Canceling on the source too ends that.
#
# Seen on the source, three seconds after its task has failed:
#   active tasks: 0; SETSLOT: ERR Slot 15495 is currently in an active atomic slot migration; after CANCEL: OK
# Needs micromamba and ports 7481, 7482, 17481 and 17482. Fails if the output changes.
set -eu
work=$(mktemp -d)
pids=
trap 'kill $pids 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"
micromamba create -y -q -p "$work/env" -c conda-forge redis-server=8.8.0 >/dev/null
PATH=$work/env/bin:$PATH

src() { redis-cli -p 7481 "$@"; }
dest() { redis-cli -p 7482 "$@"; }
await() {
    pattern=$1
    shift
    for _ in $(seq 300); do "$@" 2>&1 | grep -q "$pattern" && return; sleep 0.1; done
    return 1
}

for port in 7481 7482; do
    redis-server --bind 127.0.0.1 --port $port --cluster-enabled yes --cluster-config-file $port.conf --save '' \
        --rdb-key-save-delay 900000 --logfile $port.log &
    pids="$pids $!"
    await PONG redis-cli -p $port PING
done
src CLUSTER ADDSLOTSRANGE 0 16383 >/dev/null
src CLUSTER MEET 127.0.0.1 7482 >/dev/null
await state:ok src CLUSTER INFO
await state:ok dest CLUSTER INFO
src MSET '{a}1' v '{a}2' v '{a}3' v >/dev/null
dest CLUSTER MIGRATION IMPORT 15495 15495 >/dev/null
await send-bulk src CLUSTER MIGRATION STATUS ALL
dest CLUSTER MIGRATION CANCEL ALL >/dev/null
await '^failed' src CLUSTER MIGRATION STATUS ALL
sleep 3

setslot() { src CLUSTER SETSLOT 15495 MIGRATING "$(dest CLUSTER MYID)" | cut -d. -f1; }
seen="active tasks: $(src CLUSTER INFO | sed -n 's/.*migration_active_tasks:\([0-9]*\).*/\1/p'); SETSLOT: $(setslot)"
src CLUSTER MIGRATION CANCEL ALL >/dev/null
seen="$seen; after CANCEL: $(setslot)"
echo "$seen"
[ "$seen" = "active tasks: 0; SETSLOT: ERR Slot 15495 is currently in an active atomic slot migration; after CANCEL: OK" ]
