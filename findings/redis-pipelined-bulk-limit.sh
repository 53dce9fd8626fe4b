#!/bin/sh
# Redis 8.8.0: CONFIG SET proto-max-bulk-len does not apply to the next command of its pipeline.
#
# The server parses ahead, so it rejects a 2 MB argument by the old limit of 1 MB and closes the connection, although
# it has just replied OK to a limit of 4 MB. Replies to CONFIG SET and SET, sent separately and in one write:
#   separate: +OK +OK; pipelined: +OK -ERR Protocol error: invalid bulk length
# Needs micromamba and python3. Fails if the output changes.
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
    redis-cli -s socket CONFIG SET proto-max-bulk-len 1mb >/dev/null
    python3 - "$1" <<'END'
import contextlib, socket, sys
sock = socket.socket(socket.AF_UNIX)
sock.connect("socket")
lines = sock.makefile()
config = b"*4\r\n$6\r\nCONFIG\r\n$3\r\nSET\r\n$18\r\nproto-max-bulk-len\r\n$3\r\n4mb\r\n"
header = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2000000\r\n"
is_pipelined = sys.argv[1] == "pipelined"
sock.sendall(config + header * is_pipelined)
first = lines.readline().strip()
with contextlib.suppress(ConnectionError):
    sock.sendall(header * (not is_pipelined) + b"v" * 2000000 + b"\r\n")
print(first, lines.readline().strip())
END
}
seen="separate: $(replies separate); pipelined: $(replies pipelined)"
echo "$seen"
[ "$seen" = "separate: +OK +OK; pipelined: +OK -ERR Protocol error: invalid bulk length" ]
