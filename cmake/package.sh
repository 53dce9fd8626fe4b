#!/bin/sh
# Builds the release in build/release: the Debian packages basalt and basalt-redis-compat, the tarball, and SHA256SUMS.
# Arguments are those of cpack.
#
# DEBFULLNAME and DEBEMAIL name the maintainer; the default is git's user. BASALT_HOMEPAGE names the home page. A
# package runs on the Debian release that has built it, and the tarball also on later ones. Their file `copyright` has
# the notices of all code that they contain, so list any further compiled-in code in BASALT_BUILT_IN (cmake/libs.cmake).
#
# If git has no user either, the maintainer is your login and host name. Without BASALT_HOMEPAGE, the packages name no
# home page. The files that are built use no library of the build tools.
set -eu
cd "$(dirname "$0")/.."

cmake/setup.sh package
cmake/build.sh
cd build/release
umask 022
rm -rf basalt*.deb basalt-*-linux-* SHA256SUMS
cpack "$@"

name=basalt-$(./basalt-server --version | sed 's/.* basalt_version=\([^ ]*\).*/\1/')-linux-$(uname -m)
../../cmake/package/tarball.sh . "$PWD/$name"
tar --create --gzip --sort=name --owner=0 --group=0 --numeric-owner --file "$name.tar.gz" "$name"
glibc=$(objdump -p "$name/bin/basalt-server" "$name"/lib/basalt/* | grep -o 'GLIBC_2[0-9.]*' | sort -V | tail -n 1)
rm -r "$name"

sha256sum basalt*.deb "$name.tar.gz" | tee SHA256SUMS
echo "Maintainer: $(dpkg-deb --field basalt_*.deb Maintainer)"
echo "The tarball needs glibc ${glibc#GLIBC_} or later. Debian 12 has 2.36: build there to run everywhere."
