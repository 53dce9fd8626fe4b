# Runs redis-cli with the password and certificate of this pod, against its server or sentinel.
. /run/chart/common.sh
[ "$role" = server ] && port=$server_port || port=$sentinel_port
with_password exec redis-cli $cli_options -p $port "$@"
