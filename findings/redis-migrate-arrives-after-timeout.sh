#!/bin/sh
# Redis 8.8.0: a MIGRATE with REPLACE that has timed out can still take effect seconds later, after its successful repetition.
#
# The source closes its socket in the ordinary way, so the kernel retransmits the RESTORE when the network returns. By then
# the key has been moved again and changed on the target, which goes back to the old value. Seen:
#   first: IOERR; repeated: OK; after a write: new; later: old
# Needs micromamba, iproute2 and user namespaces. Fails if the output changes.
set -eu
if [ $# = 0 ]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    micromamba create -y -q -p "$work/redis" -c conda-forge redis-server=8.8.0 >/dev/null
    unshare -rn sh "$0" "$work"
    exit
fi
cd "$1"
PATH=$1/redis/bin:$PATH:/usr/sbin
pids=
trap 'kill $pids; wait' EXIT
ip link set lo up
for port in 7001 7002; do
    redis-server --port $port --unixsocket $port --save '' --logfile log &
    pids="$pids $!"
    for _ in $(seq 300); do [ -S $port ] || sleep 0.1; done
done
migrate() { redis-cli -s 7001 MIGRATE 127.0.0.1 7002 "$1" 0 1000 REPLACE | head -n 1 | cut -d ' ' -f 1; }

redis-cli -s 7001 MSET other 1 key old >/dev/null
migrate other >/dev/null # leaves an open connection
ip link set lo down
seen="first: $(migrate key)"
sleep 3 # the retransmissions become rare
ip link set lo up
seen="$seen; repeated: $(migrate key)"
redis-cli -s 7002 SET key new >/dev/null
seen="$seen; after a write: $(redis-cli -s 7002 GET key)"
sleep 10
seen="$seen; later: $(redis-cli -s 7002 GET key)"
echo "$seen"
[ "$seen" = "first: IOERR; repeated: OK; after a write: new; later: old" ]
