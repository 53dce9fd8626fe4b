#!/bin/sh
# Redis 8.8.0: in VSIM FILTER, null is a syntax error if a closing parenthesis follows it directly.
#
# Replies seen for an element with the attribute {"a":null}, with and without a space before the parenthesis:
#   e; ERR syntax error in FILTER expression near: (.a == null)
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

redis-cli -s socket VADD v VALUES 1 1 e SETATTR '{"a":null}' >/dev/null
search() { redis-cli -s socket VSIM v ELE e FILTER "$1"; }
seen="$(search '(.a == null )'); $(search '(.a == null)')"
echo "$seen"
[ "$seen" = "e; ERR syntax error in FILTER expression near: (.a == null)" ]
