# Starts a sentinel with the chart's current settings, and the identity, votes and nodes that it has saved.
. /run/chart/common.sh
config=/data/sentinel.conf

# Prints "HOST master OFFSET" or "HOST slave PRIMARY" for each server that runs.
server_roles() {
    for server in $servers; do
        echo "$server" $(ask "$server" $server_port ROLE | sed -n 1,2p) &
    done
    wait
}

# What most sentinels say, else a server that acts as the primary, else the one that a replica follows, else the first server.
guess_primary() {
    opinions | sort | uniq -c | sort -rn | sed 's/.* //'
    echo "$roles" | sed -n 's/ master .*//p'
    echo "$roles" | sed -n 's/.* slave //p'
    echo "${servers%% *}"
}

# The name of the Service, because the kubelet puts this pod's own into /etc/hosts.
has_dns() {
    getent hosts "$domain" >/dev/null
}

umask 077
touch $config
primary=$(sed -n "s/^sentinel monitor $group \([^ ]*\) .*/\1/p" $config)
roles=
if [ -z "$primary" ]; then
    # Without DNS, running servers would seem absent.
    has_dns || echo "Waiting: DNS does not know $domain."
    until has_dns; do sleep 1; done
    roles=$(server_roles)
    primary=$(guess_primary | sed -n 1p)
fi
{
    echo "sentinel monitor $group $primary $server_port $majority"
    echo "sentinel announce-ip $self"
    # A primary that is down cannot tell of its replicas.
    echo "$roles" | sed -n "s/^\(.*\) slave .*/sentinel known-replica $group \1 $server_port/p"
    configuration "sentinel auth-pass $group" "sentinel sentinel-pass"
    sed -En "/^sentinel (myid|current-epoch|(config-epoch|leader-epoch|known-replica|known-sentinel) $group) /p" $config
} >$config.new
sync $config.new
mv $config.new $config
exec basalt-server $config --sentinel
