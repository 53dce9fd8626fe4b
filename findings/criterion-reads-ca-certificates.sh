#!/bin/sh
# Criterion 2.4.1 (Debian 12, with libgit2 1.5): every test program reads the system's CA certificates when it starts.
#
# Criterion uses libgit2 only to show differences, but starts it in each program, and libgit2 then loads the certificates.
# This happens even for one empty test that passes. A suite of many small programs pays for it each time. Output seen:
#   reads_certificates=yes
# Needs Debian 12 with gcc, strace and ca-certificates. Fails if the output changes.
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
private_apt install --download-only --no-install-recommends libcriterion3=2.4.1-2
private_apt download libcriterion-dev=2.4.1-2
rm archives/libc6_*.deb # the program runs with the system's C library
for package in archives/*.deb ./*.deb; do
    dpkg-deb -x "$package" root
done

libraries=$work/root/usr/lib/$(gcc -dumpmachine):$work/root/lib/$(gcc -dumpmachine)
printf '#include <criterion/criterion.h>\nTest(probe, empty) {}\n' >probe.c
gcc -Iroot/usr/include probe.c -L"${libraries%%:*}" -Wl,-rpath-link,"$libraries" -lcriterion -o probe
strace -E LD_LIBRARY_PATH="$libraries" -e trace=openat -o calls ./probe 2>/dev/null

seen=reads_certificates=no
if grep -q 'ca-certificates\.crt.* = [0-9]' calls; then
    seen=reads_certificates=yes
fi
echo "$seen"
[ "$seen" = reads_certificates=yes ]
