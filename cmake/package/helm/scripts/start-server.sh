# Starts a server. With sentinels, it first waits until it can take a role without destroying data.
#
# It waits until a majority of the sentinels names the same primary. Then:
# - A replica starts only while that primary is serving, and has priority 0 until it has synced. After a loss of all
#   pods, the sentinels could otherwise promote a replica with old data or none.
# - The named primary does not start while another server runs, because it may have lost writes or its volume. If the
#   sentinels cannot replace it and it has its files, it starts after the time of two attempts.
# - With an empty volume and known replicas, it waits for a person, who knows which copy to keep.
#   With min-replicas-to-ack, that person starts both replicas, because one is too few for an election.
#
# The scripts and the configuration are annotations of the pod, so they change in one step with its image and limits.
. /run/chart/common.sh
config=/run/basalt/basalt.conf
force=/data/force-start

# ask_other_servers COMMAND...: prints the first line of each reply.
ask_other_servers() {
    for server in $servers; do
        [ "$server" = "$self" ] || ask "$server" $server_port "$@" | sed -n 1p &
    done
    wait
}

here() {
    ask 127.0.0.1 $server_port "$@"
}

# Prints the primary, if a majority of the sentinels names the same.
agreed_primary() {
    opinions | sort | uniq -c | while read -r votes host; do
        [ "$votes" -lt "$majority" ] || echo "$host"
    done
}

has_data() {
    $is_persistent && [ -n "$(ls /data/*.rdb /data/*/*.manifest 2>/dev/null)" ]
}

# Prints "answer" for each sentinel that answers, and the flags of the replicas it knows: "slave" for one that is up.
replica_flags() {
    for sentinel in $sentinels; do
        ask "$sentinel" $sentinel_port SENTINEL REPLICAS "$group" | sed -n '1s/^\(name\)\{0,1\}$/answer/p;/^flags$/{n;p;}' &
    done
    wait
}

# Whether the replicas may copy this server, when the sentinels have promoted none of them.
may_resume() {
    [ $(($(date +%s) - named_at)) -gt "$failover_seconds" ] || return 1
    if $is_persistent; then has_data; else [ "$(ask_other_servers DBSIZE | sort -u)" = 0 ]; fi
}

# The sentinels still name this server, which may have lost writes or its whole volume. Prints why it must wait, if so.
obstacle_as_primary() {
    flags=$(replica_flags)
    roles=$(ask_other_servers ROLE)
    if [ "$(echo "$flags" | grep -cx answer)" -lt "$majority" ]; then
        echo "$no_majority"
    elif echo "$roles" | grep -qx master; then
        echo "another server is a primary, and the sentinels do not name it yet"
    elif [ -n "$roles" ] || echo "$flags" | grep -qx slave; then
        may_resume || echo "this was the primary, and the sentinels have not promoted a replica yet"
    elif $is_persistent && ! has_data && echo "$flags" | grep -q slave; then
        echo "this was the primary, but its volume is empty; see \"A pod that waits\" in INSTALLING.md"
    fi
}

# Sets `primary`, and returns when this server may start.
await_role() {
    reported= no_majority="fewer than $majority sentinels answer and agree"
    while :; do
        primary=$(agreed_primary)
        [ "$primary" = "$self" ] && named_at=${named_at:-$(date +%s)} || named_at=
        if [ -z "$primary" ]; then
            obstacle=$no_majority
        elif [ -e $force ]; then
            obstacle=
        elif [ "$primary" = "$self" ]; then
            obstacle=$(obstacle_as_primary)
            [ "$(agreed_primary)" = "$self" ] || continue
        elif [ "$(ask "$primary" $server_port ROLE | sed -n 1p)" = master ]; then
            obstacle=
        else
            # A replica that ran now could be promoted with old data or none.
            obstacle="the primary $primary is not serving yet; its own log says why"
        fi
        [ -n "$obstacle" ] || break
        [ "$obstacle" = "$reported" ] || echo "Waiting: $obstacle."
        reported=$obstacle
        sleep 1
    done
}

# If replicaof is the same as at its previous start, the server resumes its last role. Here the sentinels decide. A member of
# a group with min-replicas-to-ack is never promoted by force.
correct_role() {
    until info=$(here INFO replication | tr -d '\r') && [ -n "$info" ]; do sleep 0.1; done
    if [ "$primary" = "$self" ]; then
        set -- 'role:master|acceptor:.*' NO ONE
    else
        set -- "master_host:$primary" "$primary" $server_port
    fi
    echo "$info" | grep -Eqx "$1" || until here REPLICAOF "$2" "$3" | grep -q ^OK; do sleep 0.1; done
}

# A replica starts with priority 0. If the primary failed before the first sync, it would be promoted with old data or none.
allow_promotion_after_sync() {
    correct_role
    until [ -e $force ] || here INFO replication | grep -Eq '^master_link_(status:up|down_since_seconds:[0-9])'; do sleep 0.5; done
    until [ "$(here CONFIG SET replica-priority 100)" = OK ]; do sleep 0.5; done
    rm -f $force
}

# The file counts only if it is created during this wait. An older one says nothing about the data that this server has now.
rm -f $force
[ -z "$sentinels" ] || await_role
(
    umask 077
    exec >$config
    [ -z "$sentinels" ] || echo 'shutdown-on-sigterm failover' # before the user's lines, which may override it
    configuration masterauth
)
if [ -n "$sentinels" ]; then
    echo "replica-announce-ip $self" >>$config
    if [ "$primary" = "$self" ]; then
        rm -f $force
        correct_role &
    else
        printf 'replicaof %s %s\nreplica-priority 0\n' "$primary" $server_port >>$config
        allow_promotion_after_sync &
    fi
fi
exec basalt-server $config
