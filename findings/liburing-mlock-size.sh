#!/bin/sh
# liburing 2.9: io_uring_mlock_size() says that a ring needs no locked memory, but Linux 6.18 charges it to RLIMIT_MEMLOCK.
#
# The function returns 0 for every kernel from 5.12 on, where rings were charged to the cgroup only. On 6.18 a process
# without CAP_IPC_LOCK gets ENOMEM once the rings of its user exceed the limit. With the usual 8 MiB, a server with a
# ring of 4,096 submission and 32,768 completion entries per core gets ten. Output seen:
#   mlock_size=0 rings=10 error=ENOMEM
# Needs Debian with gcc, Linux 6.18 with io_uring allowed, and root to become an unused user. Fails if the output changes.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

mirror=${BASALT_MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)}
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" >sources.list
mkdir -p lists/partial
private_apt() {
    apt-get -qq -o Dir::Etc::SourceList="$work/sources.list" -o Dir::Etc::SourceParts=/dev/null -o Dir::Cache="$work" \
        -o Dir::State::Lists="$work/lists" -o Dir::State::Status=/dev/null "$@"
}
private_apt update

cat >probe.c <<'END'
#include <liburing.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

int main(void) {
    if (setrlimit(RLIMIT_MEMLOCK, &(struct rlimit){8 << 20, 8 << 20}) != 0 || setuid(61234) != 0)
        return 1;
    const struct io_uring_params wanted = {.flags = IORING_SETUP_CQSIZE, .cq_entries = 32768};
    struct io_uring_params params = wanted;
    ssize_t needed = io_uring_mlock_size_params(4096, &params);
    static struct io_uring rings[64];
    int count = 0, error = 0;
    for (; count < 64; count++) {
        params = wanted;
        if ((error = io_uring_queue_init_params(4096, &rings[count], &params)) != 0)
            break;
    }
    printf("mlock_size=%zd rings=%d error=%s\n", needed, count, strerrorname_np(-error));
}
END

mkdir linux # for liburing's headers on Debian 12
echo '#define BLOCK_URING_CMD_DISCARD 0' >linux/blkdev.h
private_apt download liburing-dev=2.9-1
dpkg-deb --extract liburing-dev_*.deb package
gcc -D_GNU_SOURCE -I. -Ipackage/usr/include probe.c package/usr/lib/*/liburing.a -o probe
seen=$(./probe)
echo "$seen"
[ "$seen" = "mlock_size=0 rings=10 error=ENOMEM" ]
