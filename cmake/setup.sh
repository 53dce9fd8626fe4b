#!/bin/sh
# Installs what Basalt needs on Debian 12 or later, and only what is missing. Usage: cmake/setup.sh [build|client|package|test|long|aarch64]
#   build    libraries and small tools: enough to build and run the server (the default)
#   client   only redis-cli
#   package  also what cmake/package.sh needs
#   test     also what the tests need: clang, linters, Criterion, spin, pytest, stock Redis to compare with, and client libraries
#   long     only what the long tier adds to those: applications, and large tools such as Prometheus, Chromium and Kubernetes
#   aarch64  on Debian testing, the cross compiler and arm64 libraries. Some replace the native ones: use a chroot or a container.
# GCC 16, CMake 4.4 and, for the tests, Node.js 26 must be on PATH already: Debian 12 and 13 have older ones. See toolchain.sh.
# Runs apt as root or through sudo. On other distributions, install the equivalent packages.
# If a step fails, the script shows the tool's own output and stops.
set -eu
cd "$(dirname "$0")/.."
. cmake/step.sh

# gcc needs make for parallel link-time optimisation.
tools="binutils make ninja-build pkgconf libjs-chart.js"
libraries="libc6-dev liburing-dev libmimalloc-dev libck-dev libxxhash-dev liblua5.4-dev lua-cjson-dev liblzf-dev liblz4-dev libzstd-dev
           libssl-dev libsystemd-dev libmicrohttpd-dev libhwloc-dev libpcre2-dev libyajl-dev libstemmer-dev libutf8proc-dev"
build="$tools $libraries"
packaging="dpkg-dev file patchelf"
test="git clang-22 clang-format-22 clang-tidy-22 libclang-rt-22-dev llvm-22 libcriterion-dev libfuse3-dev spin
      python3 python3-pytest python3-pytest-xdist redis-server redis-tools procps e2fsprogs iproute2 openssl util-linux-extra
      python3-yaml python3-redis python3-celery ruby-sidekiq"
long="prometheus prometheus-redis-exporter chromium systemd buildah podman runc containernetworking-plugins
      debootstrap eatmydata systemd-container
      python3-rq python3-django-cacheops python3-channels-redis nginx libnginx-mod-nchan rspamd php-common php-cli php-redis
      php-symfony-cache php-illuminate-queue php-illuminate-redis php-illuminate-bus php-illuminate-events"

# Programs that Debian lacks or has in old versions, installed from conda-forge if micromamba is available.
# Each gets its own directory, build/peers/PROGRAM, because some packages conflict.
# Columns: setup mode, program, package, version.
conda_programs="
test redis-server  redis-server      8.8.0
test valkey-server valkey-server     9.1.0
test ruff          ruff              0.16.9
test mypy          mypy              2.3.0
test shellcheck    shellcheck        0.11.0
long actionlint    actionlint        1.7.12
long helm          kubernetes-helm   4.2.0
long kubernetes    kubernetes-server 1.34.3
long kubectl       kubernetes-client 1.34.3
long etcd          etcd              3.4.16
long coredns       coredns           1.8.4
"

mode=${1:-build}
case $mode in
build) wanted=$build ;;
client) wanted=redis-tools ;;
package) wanted="$build $packaging" ;;
long) wanted=$long ;;
test) wanted="$build $packaging $test" ;;
aarch64) wanted="gcc-aarch64-linux-gnu qemu-user $tools $(printf '%s:arm64 ' $libraries)" ;;
*) echo "usage: $0 [build|client|package|test|long|aarch64]" >&2; exit 2 ;;
esac

# require NAME VERSION PROGRAM OPTION: the first number that the program prints must be at least VERSION.
has_tools=true
require() {
    found=$("$3" "$4" 2>/dev/null | grep -o '[0-9][0-9.]*' | head -n 1)
    printf '%s\n' "$2" "$found" | sort --check=quiet --version-sort && return 0
    [ -z "$found" ] && found="PATH has no working $3" || found="$(command -v "$3") is version $found"
    echo "setup: Basalt needs $1 $2 or later, but $found." >&2
    has_tools=false
}
case $mode in
build | package | test | aarch64)
    require GCC 16 gcc -dumpfullversion
    require CMake 4.4 cmake --version
    [ "$mode" != test ] || require Node.js 26 node --version
    ;;
esac
if ! $has_tools; then
    cat >&2 <<'ADVICE'
Install what is missing, put it first on PATH, and try again. docs/guides/INSTALLING.md lists the sources.
If you have micromamba, run this in the root of the repository:
    cmake/toolchain.sh build/toolchain && export PATH="$PWD/build/toolchain/bin:$PATH"
ADVICE
    exit 1
fi

if ! command -v apt-get >/dev/null 2>&1; then
    echo "setup: this is not Debian; install the equivalents of:" $wanted >&2
    exit 0
fi

missing=
for package in $wanted; do
    state=$(dpkg-query -W -f='${db:Status-Status}' "$package" 2>/dev/null || true)
    [ "$state" = installed ] || missing="$missing $package"
done

# Installs the Node clients of the end-to-end tests if they are missing or out of date.
node_clients() {
    [ "$mode" = test ] || return 0
    cmp -s test/e2e/node/package-lock.json test/e2e/node/node_modules/.installed && return 0
    step "installing the Node clients of the tests" npm ci --prefix test/e2e/node --no-audit --no-fund
    cp test/e2e/node/package-lock.json test/e2e/node/node_modules/.installed
}

conda_forge() {
    command -v micromamba >/dev/null 2>&1 || return 0
    echo "$conda_programs" | while read -r needed_by program package version; do
        [ "$needed_by" = "$mode" ] || continue
        prefix=$PWD/build/peers/$program
        ls "$prefix/conda-meta/$package-$version"-*.json >/dev/null 2>&1 && continue
        rm -rf "$prefix"
        step "installing $package $version from conda-forge" \
            micromamba create -y -p "$prefix" -c conda-forge "$package=$version" </dev/null
    done
}

# The interoperability tests use Redis 7.0 as the oldest peer. Where the system's Redis is another version, Debian 12's packages
# are unpacked into build/redis-7.0, from the system's mirror, without changing apt's configuration or state.
# redis-cli and Debian's client libraries are always the system's own.
oldest_redis() {
    [ "$mode" = test ] && [ ! -d build/redis-7.0 ] || return 0
    case $(redis-server --version) in *" v=7.0."*) return 0 ;; esac
    work=$PWD/build/redis-7.0.partial
    rm -rf "$work"
    mkdir -p "$work/lists/partial"
    mirror=${BASALT_MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)}
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror bookworm main" >"$work/sources.list"
    set -- -qq -o Dir::Etc::SourceList="$work/sources.list" -o Dir::Etc::SourceParts=/dev/null -o Dir::Cache="$work" \
        -o Dir::State::Lists="$work/lists" -o Dir::State::Status=/dev/null
    step "reading Debian 12's package list (BASALT_MIRROR selects another mirror)" apt-get "$@" update --error-on=any
    (cd "$work" && step "downloading Debian 12's Redis 7.0" apt-get "$@" download redis-server redis-tools)
    for archive in "$work"/*.deb; do dpkg-deb --extract "$archive" "$work/files"; done
    mv "$work/files" build/redis-7.0
    rm -rf "$work"
}

# Debian's containerd is only unpacked, into build/peers. Installing it would start a service, or replace Docker's containerd.
container_runtime() {
    [ "$mode" = long ] && [ ! -d build/peers/containerd ] || return 0
    work=$PWD/build/containerd.partial
    rm -rf "$work"
    mkdir -p "$work" build/peers
    (cd "$work" && step "downloading containerd" apt-get -qq download containerd)
    dpkg-deb --extract "$work"/*.deb "$work/files"
    mv "$work/files/usr" build/peers/containerd
    rm -rf "$work"
}

extras() {
    oldest_redis
    container_runtime
    node_clients
    conda_forge
}

[ -n "$missing" ] || { extras; exit 0; }

if [ "$(id -u)" = 0 ]; then
    root=
elif command -v sudo >/dev/null 2>&1; then
    root=sudo
else
    echo "setup: not root and no sudo; as root, run: apt-get install --no-install-recommends$missing" >&2
    exit 1
fi

# The tests need only the programs. A temporary policy stops Debian from starting them as services, Redis on Basalt's
# port. If it stayed behind, no later upgrade would restart its service.
policy=/usr/sbin/policy-rc.d
has_policy=false
end_installation() {
    ! $has_policy || $root rm -f $policy
    [ -d /run/systemd/system ] || return 0
    for package in $missing; do
        case $package in
        redis-server | prometheus* | nginx | rspamd) $root systemctl disable --quiet "$package" || true ;;
        php-common) $root systemctl disable --quiet phpsessionclean.timer || true ;;
        podman) $root systemctl disable --quiet podman podman.socket podman-restart podman-auto-update podman-auto-update.timer || true ;;
        esac
    done
}
trap end_installation EXIT
trap 'exit 1' HUP INT QUIT TERM # or dash does not run the other trap
case "$missing" in
*redis-server* | *prometheus* | *podman* | *nginx* | *rspamd* | *php*)
    if [ ! -e $policy ]; then
        has_policy=true
        printf '#!/bin/sh\nexit 101\n' | $root tee $policy >/dev/null
        $root chmod 755 $policy
    fi
    ;;
esac

[ "$mode" != aarch64 ] || $root dpkg --add-architecture arm64
$root true # sudo asks for its password here, before any progress is printed
step "reading the package lists" $root apt-get update -q
case "$missing" in
*clang*-22*)
    if ! apt-cache show clang-22 >/dev/null 2>&1; then
        echo "setup: apt does not offer clang-22. On Debian 12, add the security updates (bookworm-security) to apt's sources." >&2
        exit 1
    fi
    ;;
esac
step "installing$missing" $root env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends $missing
trap - EXIT
end_installation
extras
