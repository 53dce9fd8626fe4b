# Compiler flags. Everything compiled here links `basalt_flags`; nothing is set globally except what a sanitizer or
# link-time optimisation needs in every object.
set(version_min_GNU 16)
set(version_min_Clang 22)
if(NOT CMAKE_C_COMPILER_VERSION VERSION_GREATER_EQUAL "${version_min_${CMAKE_C_COMPILER_ID}}")
    message(FATAL_ERROR "Basalt needs GCC ${version_min_GNU} or Clang ${version_min_Clang}, but ${CMAKE_C_COMPILER} is version "
                        "${CMAKE_C_COMPILER_VERSION}. Put a newer compiler first on PATH, and delete ${CMAKE_BINARY_DIR}.")
endif()
set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)

if(NOT CMAKE_BUILD_TYPE)
    set(CMAKE_BUILD_TYPE Debug CACHE STRING "Debug or Release" FORCE)
endif()
# Debug builds optimise a little: the simulators need the speed, and many warnings need the compiler's flow analysis.
# -g1 keeps the function names and line numbers that stack traces and profiles need. The locations of variables would make
# the build a quarter slower. The preset `debugger` has them, and -DBASALT_EXTRA_FLAGS=-g adds them to any other.
set(CMAKE_C_FLAGS_DEBUG "-O1 -g1")
if(CMAKE_C_COMPILER_ID STREQUAL GNU)
    # -Og compiles in two thirds of the time, runs about a fifth slower, and removes fewer of the sanitizers' checks.
    # At that level, gcc cannot inline the functions that xxHash otherwise forces inline.
    set(CMAKE_C_FLAGS_DEBUG "-Og -g1 -DXXH_NO_INLINE_HINTS=1")
endif()
# Doing without link-time optimisation, or compiling gossip, Sentinel and metrics with -O1, would save little build time.
set(CMAKE_C_FLAGS_RELEASE "-O2 -g1 -DNDEBUG")

# If ccache is installed, it keeps objects across branches and build directories. Other checkouts share only those that
# are compiled alone, such as the tests, because CMake's unity files name their sources by absolute path.
# Only in its depend mode does it notice a change of a file that #embed names.
find_program(CCACHE ccache)
if(CCACHE AND NOT DEFINED CMAKE_C_COMPILER_LAUNCHER)
    set(CMAKE_C_COMPILER_LAUNCHER ${CMAKE_COMMAND} -E env CCACHE_BASEDIR=${CMAKE_SOURCE_DIR} CCACHE_NOHASHDIR=1 CCACHE_DEPEND=1
                                  ${CCACHE})
endif()

# ar writes the index itself. A run of ranlib would take as long again, because each loads the compilers' plugins.
set(CMAKE_C_ARCHIVE_CREATE "<CMAKE_AR> qcs <TARGET> <LINK_FLAGS> <OBJECTS>")
set(CMAKE_C_ARCHIVE_FINISH "")

add_library(basalt_flags INTERFACE)
target_compile_definitions(basalt_flags INTERFACE _GNU_SOURCE)
target_compile_options(basalt_flags INTERFACE
    -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wswitch-enum -Wstrict-prototypes -Wvla -Wundef
    -fno-semantic-interposition # no function is replaced at run time, so any may be inlined
    $<$<CONFIG:Debug>:-fno-omit-frame-pointer>
    # __FILE__ is the path from the repository root, whatever the checkout is called.
    -fmacro-prefix-map=${CMAKE_SOURCE_DIR}/=)
# An initializer of a union clears all its bytes, as with clang. By default, GCC clears only the first or the named member.
target_compile_options(basalt_flags INTERFACE $<$<C_COMPILER_ID:GNU>:-fzero-init-padding-bits=unions>)
# INFO reports the build ID, which not every build of GCC adds by itself.
target_link_options(basalt_flags INTERFACE LINKER:--build-id)
if(BASALT_WERROR)
    target_compile_options(basalt_flags INTERFACE -Werror)
endif()
if(CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
    # Lets prefetch_write use PREFETCHW. CPUs that lack the instruction ignore it.
    target_compile_options(basalt_flags INTERFACE -mprfchw)
endif()
if(BASALT_LTO AND CMAKE_C_COMPILER_ID STREQUAL GNU AND CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
    # gcc clears a struct of some hundred bytes by `rep stos`, which takes 30 cycles to begin: 2 % of a SET.
    # Not in other builds: clang-tidy reads their command lines, and refuses this.
    target_compile_options(basalt_flags INTERFACE -mmemset-strategy=unrolled_loop:256:noalign,libcall:-1:noalign)
endif()
if(CMAKE_C_COMPILER_ID MATCHES Clang)
    # Integer constants are enumerators here, and clang warns wherever one meets a double.
    target_compile_options(basalt_flags INTERFACE -Wno-enum-float-conversion)
endif()

# Always 0 or 1, so that -Wundef holds and `#if BASALT_HOSTILE` reads naturally.
set(hostile 0)
if(BASALT_HOSTILE)
    set(hostile 1)
endif()
set(failpoints 0)
if(BASALT_FAILPOINTS)
    set(failpoints 1)
endif()
target_compile_definitions(basalt_flags INTERFACE BASALT_HOSTILE=${hostile} BASALT_FAILPOINTS=${failpoints})
if(BASALT_INJECTED_SERVER)
    target_compile_definitions(basalt_flags INTERFACE BASALT_INJECTED_SERVER=1 BASALT_INJECT_AT_RUN_TIME=1)
endif()

# The simulators link the same objects as the server, so a debug build compiles the shards once.
set(default OFF)
if(BASALT_TESTS AND CMAKE_BUILD_TYPE STREQUAL Debug AND NOT BASALT_FUZZ AND NOT BASALT_SANITIZE MATCHES thread)
    set(default ON)
endif()
option(BASALT_YIELD "Yield points and injected bugs for the simulators: shards/runtime/yield.h" ${default})

# gold links the test programs in half the time. Its warnings about local symbols of clang's ASan are harmless. lld would
# apply --wrap inside the objects of Lua too.
if(CMAKE_BUILD_TYPE STREQUAL Debug AND (CMAKE_C_COMPILER_ID STREQUAL GNU OR BASALT_SANITIZE MATCHES address))
    include(CheckLinkerFlag)
    check_linker_flag(C -fuse-ld=gold HAVE_GOLD)
    if(HAVE_GOLD)
        add_link_options(-fuse-ld=gold)
    endif()
endif()

set(sanitize ${BASALT_SANITIZE})
if(BASALT_FUZZ)
    if(NOT CMAKE_C_COMPILER_ID MATCHES Clang)
        message(FATAL_ERROR "BASALT_FUZZ needs clang: libFuzzer is part of it")
    endif()
    set(sanitize "address,undefined,fuzzer-no-link")
endif()
if(sanitize)
    add_compile_options(-fsanitize=${sanitize} -fno-sanitize-recover=all)
    # Instrumented code makes GCC warn about paths that cannot run. The other builds keep these warnings.
    add_compile_options("$<$<C_COMPILER_ID:GNU>:-Wno-array-bounds;-Wno-stringop-overread;-Wno-maybe-uninitialized>")
    add_link_options(-fsanitize=${sanitize})
    if(CMAKE_C_COMPILER_ID STREQUAL GNU)
        # The sanitizers' libraries must be this compiler's. The system may have none, or older ones with the same names.
        execute_process(COMMAND ${CMAKE_C_COMPILER} -print-file-name=libasan.so OUTPUT_VARIABLE libasan OUTPUT_STRIP_TRAILING_WHITESPACE)
        file(REAL_PATH ${libasan} libasan)
        cmake_path(GET libasan PARENT_PATH CMAKE_BUILD_RPATH)
    endif()
endif()
if(sanitize MATCHES address)
    # The sanitizers' tables hold half a million pointers. In a position-independent program each needs a relocation, which
    # more than doubles the time to link a test and slows every start.
    set(CMAKE_POSITION_INDEPENDENT_CODE OFF)
    add_compile_options(-fno-pie)
    add_link_options(-no-pie)
endif()
if(BASALT_COVERAGE)
    if(NOT CMAKE_C_COMPILER_ID MATCHES Clang)
        message(FATAL_ERROR "BASALT_COVERAGE needs clang")
    endif()
    # The counters live in a mapped file (%c), one per program (%m), so they survive SIGKILL. Most line counts are
    # differences of counters: without atomic updates, a lost one would make a line look covered.
    set(profile -fprofile-instr-generate=${CMAKE_BINARY_DIR}/profiles/%m%c.profraw)
    add_compile_options(${profile} -fcoverage-mapping -fprofile-update=atomic "SHELL:-mllvm -runtime-counter-relocation")
    add_link_options(${profile})
endif()
if(BASALT_LTO)
    set(CMAKE_INTERPROCEDURAL_OPTIMIZATION ON)
    if(CMAKE_C_COMPILER_ID STREQUAL GNU)
        # Plain -flto links with one thread and says so in a warning.
        # Compressing the objects would take a seventh of the time to make them.
        set(CMAKE_C_COMPILE_OPTIONS_IPO -flto=auto -fno-fat-lto-objects -flto-compression-level=0)
        set(CMAKE_C_LINK_OPTIONS_IPO -flto=auto)
    endif()
endif()

set(BASALT_EXTRA_FLAGS "" CACHE STRING "Compiler flags that override those of the build type and the sanitizers, for example -O0")
separate_arguments(extra_flags UNIX_COMMAND "${BASALT_EXTRA_FLAGS}")
add_compile_options(${extra_flags})
add_link_options(${extra_flags})
