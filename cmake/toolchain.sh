#!/bin/sh
# Installs GCC 16, CMake 4.4 and Node.js 26 from conda-forge, on a machine that lacks them. Needs micromamba.
# Usage: cmake/toolchain.sh DIR, and then put DIR/bin first on PATH. DIR can be moved.
# The compiler uses the system's headers and libraries, and what it builds has no run path into DIR.
set -eu
. "$(dirname "$0")/step.sh"

fail() { echo "toolchain: $*" >&2; exit 1; }
[ $# = 1 ] && [ "${1#-}" = "$1" ] || { echo "usage: $0 DIR" >&2; exit 2; }
command -v micromamba >/dev/null || fail "micromamba is not on PATH; docs/guides/INSTALLING.md has other ways to get the tools"
case $(uname -m) in
x86_64) platform=linux-64 ;;
*) platform=linux-$(uname -m) ;;
esac
mkdir -p "$1"
cd "$1"
[ -z "$(ls -A)" ] || fail "$1 is not empty"

# Two environments, or the linker would find the OpenSSL and zstd that CMake and Node.js depend on.
step "installing GCC from conda-forge" micromamba create -y -p "$PWD/gcc" -c conda-forge "gcc_impl_$platform=16"
step "installing CMake and Node.js from conda-forge" micromamba create -y -p "$PWD/tools" -c conda-forge cmake=4.4 nodejs=26

# conda's specs add a run path to every program. These only name Debian's directories of headers and libraries.
target=$(uname -m)-conda-linux-gnu
rm -r "gcc/$target/sysroot"
specs=$(echo "gcc/lib/gcc/$target"/*/specs)
rm "$specs" # it may be a hard link into micromamba's cache
"gcc/bin/$target-gcc" -dumpspecs >"$specs"
printf '*multilib:\n.:../lib:%s-linux-gnu ;\n\n' "$(uname -m)" >>"$specs"

mkdir bin
cat >bin/gcc <<WRAPPER
#!/bin/sh
exec "\$(dirname "\$(readlink -f "\$0")")/../gcc/bin/$target-gcc" --sysroot=/ "\$@"
WRAPPER
chmod +x bin/gcc
ln -s gcc bin/cc
for program in gcc-ar gcc-nm gcc-ranlib gcov; do ln -s "../gcc/bin/$target-$program" "bin/$program"; done
for program in cmake ctest cpack node npm; do ln -s "../tools/bin/$program" bin; done
echo "Now run: export PATH=\"$PWD/bin:\$PATH\""
