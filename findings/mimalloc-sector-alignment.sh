#!/bin/sh
# mimalloc 2.0.9 (Debian 12): a block of one or two disk sectors does not get the alignment that was asked for.
#
# posix_memalign with an alignment of 512 returns misaligned blocks of 512 and 1024 bytes, and aligned ones of 513 and
# 1536. So a read with O_DIRECT fails with EINVAL for the smallest buffers only. Output seen:
#   512=misaligned 513=aligned 1024=misaligned 1536=aligned
# Needs Debian 12 with gcc. Fails if the output changes.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

mirror=${BASALT_MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)}
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror bookworm main" >sources.list
mkdir -p lists/partial archives/partial
private_apt() {
    apt-get -qq -o Dir::Etc::SourceList="$work/sources.list" -o Dir::Etc::SourceParts=/dev/null -o Dir::Cache="$work" \
        -o Dir::State::Lists="$work/lists" -o Dir::State::Status=/dev/null -o APT::Sandbox::User="$(id -un)" "$@"
}
private_apt update
private_apt download libmimalloc2.0=2.0.9+ds-2 libmimalloc-dev=2.0.9+ds-2
for package in ./*.deb; do
    dpkg-deb -x "$package" root
done

cat >probe.c <<'EOF'
#include <mimalloc.h>
#include <stdint.h>
#include <stdio.h>

int main(void) {
    const size_t sizes[] = {512, 513, 1024, 1536};
    for (int i = 0; i < 4; i++) {
        void *block;
        if (mi_posix_memalign(&block, 512, sizes[i]) != 0)
            return 1;
        printf("%s%zu=%s", i ? " " : "", sizes[i], (uintptr_t)block % 512 ? "misaligned" : "aligned");
    }
    return 0;
}
EOF
libraries=$work/root/usr/lib/$(gcc -dumpmachine)
gcc -Iroot/usr/include probe.c -L"$libraries" -lmimalloc -o probe
seen=$(LD_LIBRARY_PATH="$libraries" ./probe)
echo "$seen"
[ "$seen" = "512=misaligned 513=aligned 1024=misaligned 1536=aligned" ]
