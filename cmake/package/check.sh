#!/bin/sh
# Tests the package. It installs and removes packages: only test/ci/portability.py runs it, inside a disposable root.
#   lint     in the root that built the package
#   bare     in a new root that has two revisions of the package in /
#   booted   in the same root, as a service of systemd
#   tools    in a new root: installs what check_guides.py needs
set -eux
export DEBIAN_FRONTEND=noninteractive

add() { apt-get install -y -qq --no-install-recommends "$@" >/dev/null; }
reply_is() { expected=$1 && shift && [ "$(redis-cli "$@")" = "$expected" ]; }
info() { redis-cli info | sed -n "s/^$1:\(.*\)\r/\1/p"; }

lint() {
    add lintian
    # The maintainer is whoever builds: here, root on a host without a domain.
    lintian --allow-root --fail-on error --suppress-tags root-in-contact,bogus-mail-host,bogus-mail-host-in-debian-changelog \
        build/release/basalt*.deb
    (cd build/release && sha256sum --check SHA256SUMS)
}

are_basalt() {
    for program in redis-server redis-sentinel redis-check-rdb redis-check-aof; do
        $program --version | grep basalt_version
    done
    redis-cli --version
}

# basalt-redis-compat replaces Debian's servers, and coexists with redis-tools in either order of installation.
redis_names() {
    printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
    chmod +x /usr/sbin/policy-rc.d
    add redis-server redis-sentinel
    add /basalt-redis-compat_*-1_*.deb
    are_basalt
    add --reinstall redis-tools /basalt_*-2_*.deb /basalt-redis-compat_*-2_*.deb
    are_basalt
    dpkg --purge redis-server redis-sentinel redis-tools
    add redis-tools
    are_basalt
    add redis-server
    [ "$(readlink -f /usr/bin/redis-server)" = /usr/bin/redis-check-rdb ]
    [ -z "$(dpkg --verify redis-tools)$(dpkg-divert --list basalt-redis-compat)" ]
    dpkg --purge redis-server basalt-redis-compat
    rm /usr/sbin/policy-rc.d
}

# The declared dependencies are enough, and installing needs no running systemd.
bare() {
    apt-get update -qq
    add /basalt_*-1_*.deb
    version=$(dpkg-query -W -f '${Version}' basalt)
    basalt-server --version | grep -F " basalt_version=${version%-1} "
    runuser -u basalt -- basalt-server --check-config /etc/basalt/basalt.conf
    runuser -u basalt -- basalt-sentinel --check-config /etc/basalt/sentinel.conf
    redis_names
    dpkg --purge basalt
    [ ! -e /etc/basalt ]
    add systemd init-system-helpers redis-tools logrotate man-db
}

tools() {
    apt-get update -qq
    add systemd init-system-helpers sudo openssl python3-redis iproute2
}

serves() {
    pid=$(systemctl show --value -p MainPID basalt-server)
    [ "$(stat -c %U "/proc/$pid")" = basalt ]
    grep '^Seccomp:.2' "/proc/$pid/status"
    [ "$(info multiplexing_api)" = io_uring ]
    [ "$(nproc)" = 1 ] || grep -h '^Cpus_allowed_list:.[0-9]*$' "/proc/$pid"/task/*/status # pinned shards
    reply_is kept get greeting
}

# An instance has its own data, and cannot start with the directory of another.
start_instances() {
    install -o basalt -g basalt -m 640 /dev/null /etc/basalt/basalt-cache.conf
    printf 'port 6380\ndir /var/lib/basalt\n' >/etc/basalt/basalt-cache.conf
    systemctl start basalt-server@cache && exit 1
    systemctl stop basalt-server@cache
    printf 'port 6380\nbind 127.0.0.1\nunixsocket /run/basalt-server-cache/sock\n' >/etc/basalt/basalt-cache.conf
    systemctl enable --now basalt-server@cache
    reply_is 0 -p 6380 dbsize
    reply_is OK -s /run/basalt-server-cache/sock set greeting other
    reply_is OK -p 6380 config rewrite
    echo 'port 26380' | install -o basalt -g basalt -m 640 /dev/stdin /etc/basalt/sentinel-second.conf
    systemctl start basalt-sentinel@second
    reply_is OK -p 26380 sentinel monitor cache 127.0.0.1 6380 1
}

booted() {
    dpkg -i /basalt_*-1_*.deb
    [ -z "$(systemd-analyze verify basalt-server.service basalt-sentinel.service basalt-server@a.service 2>&1 | tee -a /dev/stderr)" ]
    systemd-analyze security basalt-server.service | tail -n 1
    systemctl is-enabled basalt-server
    [ "$(systemctl is-active basalt-sentinel)" = inactive ]
    reply_is OK set greeting kept
    serves
    reply_is OK config set maxmemory 100mb
    reply_is OK config rewrite
    logrotate --force /etc/logrotate.d/basalt
    reply_is OK save
    [ -s /var/log/basalt/basalt-server.log ]
    [ -s /var/log/basalt/basalt-server.log.1 ]
    systemctl start basalt-sentinel
    reply_is OK -p 26379 sentinel monitor cache 127.0.0.1 6379 1
    start_instances

    printf 'metrics-port 9121\nappendonly yes\n' >>/etc/basalt/basalt.conf
    reply_is OK set unsaved kept
    before=$(info run_id)
    dpkg -i /basalt_*-2_*.deb
    [ "$(info run_id)" != "$before" ]
    serves
    reply_is kept get unsaved
    [ -s /var/lib/basalt-cache/dump.rdb ] # the instance was restarted too
    reply_is other -p 6380 get greeting
    [ "$(info maxmemory)" = 104857600 ]
    redis-cli -p 26379 sentinel get-master-addr-by-name cache | grep 6379
    bash -c 'exec 3<>/dev/tcp/127.0.0.1/9121 && printf "GET /metrics HTTP/1.0\r\n\r\n" >&3 && grep "^basalt_ready 1" <&3'

    dpkg --remove basalt
    [ "$(systemctl is-active basalt-server basalt-sentinel basalt-server@cache basalt-sentinel@second | uniq)" = inactive ]
    rm /etc/basalt/basalt-cache.conf /etc/basalt/sentinel-second.conf
    dpkg -i /basalt_*-2_*.deb
    serves
    dpkg --purge basalt
    [ ! -e /etc/basalt ]
    [ ! -e /var/log/basalt ]
    [ -z "$(find /etc/systemd -name 'basalt-server*')" ]
    [ -s /var/lib/basalt-cache/dump.rdb ]
    dpkg -i /basalt_*-2_*.deb
    serves
    set +x
    echo passed
}

case "${1:-}" in
lint | bare | booted | tools) "$1" ;;
*) exit 2 ;;
esac
