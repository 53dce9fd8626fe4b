#!/bin/sh
# Redis 8.8.0: in ARGREP RE, a group that holds only an anchor is still required when it is marked as optional.
#
# In POSIX and Perl, (\<)?b matches whatever b matches. Indexes seen for the elements "ab" and "b", with each pattern:
#   b: 0 1; optional anchor: 1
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

redis-cli -s socket ARSET a 0 ab b >/dev/null
search() { redis-cli -s socket ARGREP a - + RE "$1" | xargs; }
seen="b: $(search b); optional anchor: $(search '(\<)?b')"
echo "$seen"
[ "$seen" = "b: 0 1; optional anchor: 1" ]
