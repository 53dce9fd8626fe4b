#!/bin/sh
# liburing 2.9: io_uring_queue_mmap() reports success but does not store the ring's file descriptor.
#
# io_uring_setup() followed by io_uring_queue_mmap() gives a working ring with liburing 2.3 (Debian 12). With 2.9
# (Debian 13) ring_fd stays 0, so later calls go to standard input and fail with EOPNOTSUPP, which looks like a kernel
# without io_uring. io_uring_queue_init_params() works with both. Output seen:
#   2.3-3: mmap=0 ring_fd=set submit=1
#   2.9-1: mmap=0 ring_fd=0 submit=-95
# Needs Debian with gcc, and a kernel that allows io_uring. Fails if the output changes.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

mirror=${BASALT_MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)}
for suite in bookworm trixie; do
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main"
done >sources.list
mkdir -p lists/partial
private_apt() {
    apt-get -qq -o Dir::Etc::SourceList="$work/sources.list" -o Dir::Etc::SourceParts=/dev/null -o Dir::Cache="$work" \
        -o Dir::State::Lists="$work/lists" -o Dir::State::Status=/dev/null "$@"
}
private_apt update

cat >probe.c <<'EOF'
#include <liburing.h>
#include <stdio.h>

int main(void) {
    struct io_uring_params params = {0};
    struct io_uring ring;
    int fd = io_uring_setup(4, &params);
    int mapped = fd < 0 ? fd : io_uring_queue_mmap(fd, &params, &ring);
    if (mapped < 0)
        return 1;
    io_uring_prep_nop(io_uring_get_sqe(&ring));
    const char *stored = ring.ring_fd == fd ? "set" : ring.ring_fd == 0 ? "0" : "other";
    printf("mmap=%d ring_fd=%s submit=%d\n", mapped, stored, io_uring_submit(&ring));
}
EOF

# liburing 2.9's headers include this file, which Debian 12 lacks. The probe does not use the constant.
mkdir linux
echo '#define BLOCK_URING_CMD_DISCARD 0' >linux/blkdev.h

expect() {
    private_apt download "liburing-dev=$1"
    dpkg-deb --extract liburing-dev_"$1"_*.deb "$1"
    gcc -D_GNU_SOURCE -I. -I"$1/usr/include" probe.c "$1"/usr/lib/*/liburing.a -o probe
    seen=$(./probe </dev/null)
    echo "$1: $seen"
    [ "$seen" = "$2" ]
}
expect 2.3-3 "mmap=0 ring_fd=set submit=1"
expect 2.9-1 "mmap=0 ring_fd=0 submit=-95"
