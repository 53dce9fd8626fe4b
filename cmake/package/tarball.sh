#!/bin/sh
# Usage: tarball.sh BUILD-DIRECTORY NEW-DIRECTORY
# Fills the new directory with the content of the tarball: the installed files and every library that the server loads,
# except glibc's. It runs from any path, on any system whose glibc is at least that of this one.
# The program is not static: a static glibc cannot rely on the host's NSS modules.
# A bare Debian lacks most of the libraries, and its releases name some differently. The LGPL ones remain files that the
# user can replace. glibc is left out, because the path of its loader cannot be relative.
set -eu
build=$1
tree=$2
docs=$tree/share/doc/basalt
umask 022

mkdir "$tree"
for component in program names; do
    cmake --install "$build" --strip --prefix "$tree" --component $component >/dev/null
done

libraries=$(ldd "$tree/bin/basalt-server" | awk '$2 == "=>" && $1 !~ /^(libc|libm|libgcc_s)\.so/ { print $3 }')
mkdir "$tree/lib/basalt"
install -m 644 $libraries "$tree/lib/basalt"
# RPATH, unlike RUNPATH, also applies to the libraries' own dependencies, so they stay unmodified.
patchelf --force-rpath --set-rpath '$ORIGIN/../lib/basalt' "$tree/bin/basalt-server"

printf '%s\n' $libraries | cat "$build/package/built-in.txt" - | "$(dirname "$0")/notices.sh" >"$docs/copyright"
cp -R /usr/share/common-licenses "$docs"
printf '\nThe files of /usr/share/common-licenses are in common-licenses, beside this file.\n' >>"$docs/copyright"
