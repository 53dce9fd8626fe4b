# Starts a sentinel with the chart's current settings, and the identity, votes and nodes that it has saved.
. /run/chart/common.sh
config=/data/sentinel.conf

# Without saved state: what most sentinels say, else a server that acts as the primary, else the first server.
guess_primary() {
    opinions | sort | uniq -c | sort -rn | sed 's/.* //'
    for server in $servers; do
        [ "$(role_of "$server")" != master ] || echo "$server"
    done
    echo "${servers%% *}"
}

umask 077
touch $config
primary=$(sed -n "s/^sentinel monitor $group \([^ ]*\) .*/\1/p" $config)
[ -n "$primary" ] || primary=$(guess_primary | sed -n 1p)
{
    echo "sentinel monitor $group $primary $server_port $majority"
    echo "sentinel announce-ip $self"
    configuration "sentinel auth-pass $group" "sentinel sentinel-pass"
    sed -En "/^sentinel (myid|current-epoch|(config-epoch|leader-epoch|known-replica|known-sentinel) $group) /p" $config
} >$config.new
sync $config.new
mv $config.new $config
exec basalt-server $config --sentinel
