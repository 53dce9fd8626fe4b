#!/bin/sh
# Redis 8.8.0: a failed AUTH gets no reply if an earlier reply of its pipeline has not been sent yet.
#
# Every command has one reply. The first words of the replies seen for PING, AUTH with an unknown user and ECHO, in one write:
#   +PONG $3 end
# Sent first, the same AUTH gets -WRONGPASS. The login fails in both cases.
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

replies() {
    python3 -c '
import socket, sys
client = socket.socket(socket.AF_UNIX)
client.connect("socket")
client.sendall("".join(line + "\r\n" for line in sys.argv[1:]).encode())
lines = client.makefile()
print(*(line.split()[0] for line in iter(lines.readline, "end\n")), "end")' "$@"
}
seen="$(replies PING 'AUTH nobody x' 'ECHO end'); $(replies 'AUTH nobody x' PING 'ECHO end')"
echo "$seen"
[ "$seen" = '+PONG $3 end; -WRONGPASS +PONG $3 end' ]
