# Toolchain file of the preset aarch64, for Debian's multiarch layout; `cmake/setup.sh aarch64` installs what it names.
set(CMAKE_SYSTEM_NAME Linux)
set(CMAKE_SYSTEM_PROCESSOR aarch64)
set(ENV{PKG_CONFIG_LIBDIR} /usr/lib/aarch64-linux-gnu/pkgconfig:/usr/share/pkgconfig)
# The build runs one program that it has compiled: see command_index.cmake.
set(CMAKE_CROSSCOMPILING_EMULATOR qemu-aarch64)
