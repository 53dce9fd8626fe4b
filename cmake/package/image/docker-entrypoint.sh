#!/bin/sh
# Runs the container's command. A server that would run as root gets /data, and runs as the user basalt instead.
set -eu

case ${1:--} in
-* | *.conf) set -- basalt-server "$@" ;;
esac

case ${1##*/} in
basalt-server | basalt-sentinel | redis-server | redis-sentinel) ;;
*) exec "$@" ;;
esac

become="setpriv --reuid basalt --regid basalt --clear-groups"
if [ "$(id -u)" != 0 ] || [ -n "${SKIP_DROP_PRIVS:-}" ]; then
    exec "$@"
elif ! $become true 2>/dev/null; then
    echo "The server runs as root, because the container may not change its user. Start the container as user 999." >&2
    exec "$@"
fi

# Links are not followed. The server itself reports a directory that it cannot use, so a failure here is not fatal.
[ -n "${SKIP_FIX_PERMS:-}" ] || find /data ! -user basalt -exec chown --no-dereference basalt: {} + || true
exec $become "$@"
