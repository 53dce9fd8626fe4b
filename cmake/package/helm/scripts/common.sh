# Sourced by the other scripts. The chart sets these variables in settings.sh:
#
#   role, domain                  server or sentinel; what follows the pod's name in its host name
#   has_password, is_persistent   true or false
#   cli_options                   for redis-cli
#   servers, sentinels            all host names; `sentinels` is empty for a standalone server, and the rest is unset
#   group, majority               the primary's name in the sentinels; how many of them must agree
#   failover_seconds              the time for a failover, and another attempt after a split vote
set -eu
. /run/chart/settings.sh
self=$(uname -n | cut -d . -f 1).$domain
server_port=6379
sentinel_port=26379

if $has_password; then
    password=$(cat /run/auth/password)
    [ -n "$password" ] || { echo "The key 'password' of the Secret is empty." >&2; exit 1; }
fi

# As process 1, the shell would ignore SIGTERM.
trap 'exit 143' TERM

with_password() {
    if $has_password; then REDISCLI_AUTH=$password "$@"; else "$@"; fi
}

# ask HOST PORT COMMAND...: prints the reply, a line for each element. Prints nothing if there is none in time.
ask() {
    address="-h $1 -p $2"
    shift 2
    with_password timeout 3 redis-cli $cli_options $address --raw "$@" 2>/dev/null || true
}

# Prints the server that each sentinel takes for the primary.
opinions() {
    for sentinel in $sentinels; do
        ask "$sentinel" $sentinel_port SENTINEL GET-MASTER-ADDR-BY-NAME "$group" | sed -n '/^[a-z0-9.-]\{1,\}$/p;q' &
    done
    wait
}

# Writes any bytes as one word of a configuration file.
quoted() {
    printf '"%s"' "$(printf %s "$1" | od -An -v -tx1 | tr -d '\n' | sed 's/ /\\x/g')"
}

# Prints the chart's configuration and what the Secret adds to it. The arguments are directives that take the password.
configuration() {
    case $POD_IP in *:*) echo 'metrics-bind ::' ;; *) echo 'metrics-bind *' ;; esac
    cat /run/chart/basalt.conf
    $has_password || return 0
    if [ -s /run/auth/other-password ]; then
        printf 'user default on allkeys allchannels allcommands %s %s\n' \
            "$(quoted ">$password")" "$(quoted ">$(cat /run/auth/other-password)")"
    else
        printf 'requirepass %s\n' "$(quoted "$password")"
    fi
    for directive in "$@"; do printf '%s %s\n' "$directive" "$(quoted "$password")"; done
    [ ! -e "/run/auth/$role.conf" ] || printf '%s\n' "$(cat "/run/auth/$role.conf")"
}
