# shellcheck shell=bash
# Sourced by run_ha.sh and run_cluster.sh, which set $root and $directory: builds the server, defines `start`, and stops
# the nodes on exit. BASALT_SERVER names a binary to use instead of building one.
server=$(realpath -m "${BASALT_SERVER:-$root/build/release/basalt-server}")
[ -n "${BASALT_SERVER:-}" ] || "$root/cmake/build.sh"

# The nodes inherit the lock.
mkdir -p "$directory"
exec 9<"$directory"
flock --wait 1 9 || { echo "$0: the nodes in $directory are already running; stop them or name another directory" >&2; exit 1; }

# start PORT MODE LINE...: the lines are used only for a new node, because failovers rewrite its file.
start() {
    mkdir -p "$directory/$1"
    cd "$directory/$1"
    [ -f node.conf ] || printf '%s\n' "port $1" "bind 127.0.0.1" "pidfile pid" "${@:3}" >node.conf
    touch log
    local first_new=$(($(wc -c <log) + 1))
    "$server" "$PWD/node.conf" ${2:+"$2"} >>log 2>&1 &
    until tail -c +$first_new log | grep -q 'Ready to accept'; do
        kill -0 $! 2>/dev/null || { tail -c +$first_new log >&2; exit 1; }
        sleep 0.05
    done
}

trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT
trap 'exit 0' INT TERM
