# Checks the configuration that a server or sentinel would start with. Helm runs this in a pod of its own before an upgrade.
. /run/chart/common.sh
config=/run/basalt/check.conf

umask 077
if [ "$role" = server ]; then
    configuration >$config
    exec basalt-server --check-config $config --preload-file '' # this pod has no volume with that file
fi
echo "sentinel monitor $group 127.0.0.1 $server_port $majority" >$config
configuration >>$config
exec basalt-server --check-config $config --sentinel
