# Starts a server. With sentinels, it first waits until it can take a role without destroying data.
. /run/chart/common.sh
config=/run/basalt/basalt.conf
force=/data/force-start

has_data() {
    $is_persistent && [ -d /data/appendonlydir ]
}

# Prints the flags of the replicas that the sentinels know: "slave" for one that is up.
replica_flags() {
    for sentinel in $sentinels; do
        ask "$sentinel" $sentinel_port SENTINEL REPLICAS "$group" | sed -n '/^flags$/{n;p;}' &
    done
    wait
}

other_roles() {
    for server in $servers; do
        [ "$server" = "$self" ] || role_of "$server" &
    done
    wait
}

# The sentinels still name this server, which may have lost writes or its whole volume. Prints why it must wait, if so.
obstacle_as_primary() {
    flags=$(replica_flags)
    roles=$(other_roles)
    if echo "$roles" | grep -qx master; then
        echo "another server is a primary, and the sentinels do not name it yet"
    elif [ -n "$roles" ] || echo "$flags" | grep -qx slave; then
        has_data && [ $(($(date +%s) - named_at)) -gt "$failover_seconds" ] ||
            echo "this was the primary, and the sentinels have not promoted a replica yet"
    elif $is_persistent && ! has_data && [ -n "$flags" ]; then
        echo "this was the primary, but its volume is empty; create $force in the pod that has the data"
    fi
}

# Sets `primary`, and returns when this server may start.
await_role() {
    reported=
    while :; do
        primary=$(agreed_primary)
        [ "$primary" = "$self" ] && named_at=${named_at:-$(date +%s)} || named_at=
        if [ -z "$primary" ]; then
            obstacle="fewer than $majority sentinels answer and agree"
        elif [ -e $force ]; then
            obstacle=
        elif [ "$primary" = "$self" ]; then
            obstacle=$(obstacle_as_primary)
            [ "$(agreed_primary)" = "$self" ] || continue
        elif [ "$(role_of "$primary")" = master ]; then
            obstacle=
        else
            # A replica that ran now could be promoted with old data or none.
            obstacle="the primary $primary is not serving; if its data is lost, create $force"
        fi
        [ -n "$obstacle" ] || break
        [ "$obstacle" = "$reported" ] || echo "Waiting: $obstacle."
        reported=$obstacle
        sleep 1
    done
    rm -f $force
}

[ -z "$sentinels" ] || await_role
(
    umask 077
    configuration masterauth >$config
)
if [ -n "$sentinels" ]; then
    echo "replica-announce-ip $self" >>$config
    [ "$primary" = "$self" ] || echo "replicaof $primary $server_port" >>$config
fi
exec basalt-server $config
