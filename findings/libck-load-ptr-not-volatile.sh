#!/bin/sh
# Concurrency Kit 0.7.2: with CK_USE_CC_BUILTINS, loads and stores of integers are volatile, but those of pointers are not.
#
# gcc/ck_pr.h casts to a pointer to `volatile void *`, which qualifies what the pointer points to, and not the pointer.
# Compiler barriers still surround the access. But a tool that treats volatile accesses as atomic takes ck_pr_load_ptr
# and ck_pr_store_ptr for plain ones. The probe lists the hooks that gcc calls for an integer, then a pointer. Output seen:
#   volatile_read8 volatile_write8 read8 write8
# Needs 64-bit Debian with gcc 11 or later. Fails if the output changes.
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
#include <ck_pr.h>

void copy(uint64_t *integers, void **pointers) {
    ck_pr_store_64(&integers[1], ck_pr_load_64(&integers[0]));
    ck_pr_store_ptr(&pointers[1], ck_pr_load_ptr(&pointers[0]));
}
END

private_apt download libck-dev=0.7.2-6
dpkg-deb --extract libck-dev_*.deb package
gcc -O2 -S -DCK_USE_CC_BUILTINS=1 -fsanitize=thread --param=tsan-distinguish-volatile=1 -Ipackage/usr/include probe.c
seen=$(grep -oE '(volatile_)?(read|write)8' probe.s | xargs)
echo "$seen"
[ "$seen" = "volatile_read8 volatile_write8 read8 write8" ]
