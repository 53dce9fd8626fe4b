# Runs before a server is stopped. A primary has the sentinels replace it, with writes paused so that none is lost.
. /run/chart/common.sh
deadline=$(($(date +%s) + handover_seconds))

has_time() {
    [ "$(date +%s)" -lt $deadline ]
}

has_replica() {
    here INFO replication | grep -q '^slave[0-9]*:.*state=online'
}

# The leader may have finished, or stopped, before the other sentinels know of the promotion.
is_failover_running() {
    for sentinel in $sentinels; do
        ask "$sentinel" $sentinel_port SENTINEL MASTER "$group" &
    done | grep -q failover_in_progress || ask_other_servers ROLE | grep -qx master
}

# Asks the next sentinel only if one does not answer.
start_failover() {
    for sentinel in $sentinels; do
        case $(ask "$sentinel" $sentinel_port SENTINEL FAILOVER "$group") in
        OK | INPROG*) return 0 ;;
        NOGOODSLAVE*) return 1 ;;
        esac
    done
    return 1
}

# Returns when the sentinels name another primary, or have given up.
await_failover() {
    while has_time && is_failover_running; do
        primary=$(agreed_primary)
        [ "${primary:-$self}" = "$self" ] || return 0
        sleep 0.2
    done
    primary=$(agreed_primary)
}

primary=$(agreed_primary)
[ "$primary" = "$self" ] || exit 0
while [ "$primary" = "$self" ] && has_time && has_replica; do
    # The pause lasts until the server is stopped, unless this attempt fails.
    here CLIENT PAUSE $((handover_seconds * 2000)) WRITE
    case $(here WAIT 1 2000) in
    [1-9]*) ! start_failover || await_failover ;;
    esac
    [ "$primary" = "$self" ] || break
    here CLIENT UNPAUSE
    sleep 2
    primary=$(agreed_primary)
done

if [ "${primary:-$self}" != "$self" ]; then
    here REPLICAOF "$primary" $server_port
    # Disconnected clients ask a sentinel for the primary again.
    here CLIENT KILL TYPE normal
fi
