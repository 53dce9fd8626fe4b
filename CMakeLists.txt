# A layer can include only the layers in its USES list; cmake/layers.cmake enforces this.
# New source files are found automatically, and so are the directories of data types (cmake/types.cmake).
cmake_minimum_required(VERSION 3.25)
file(READ shards/control/version.h version_header)
string(REGEX MATCH "[0-9]+\\.[0-9]+\\.[0-9]+" version "${version_header}")
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS shards/control/version.h)
project(basalt VERSION ${version} LANGUAGES C DESCRIPTION "A Redis-compatible in-memory store, one pinned thread per core")

option(BASALT_WERROR "Treat compiler warnings as errors" OFF)
option(BASALT_TESTS "Build the unit, stress and simulation tests" ON)
option(BASALT_BENCH "Build the benchmark programs" ON)
option(BASALT_MODEL "Instrument the layers for basalt-model, the only program that then links: bench/model" OFF)
option(BASALT_FUZZ "Build the libFuzzer targets instead of the other tests (needs clang)" OFF)
option(BASALT_INJECTED_SERVER "The environment can give the server a deliberate bug: shards/runtime/injected_bugs.h" OFF)
option(BASALT_HOSTILE "Verify a value whenever it was changed" OFF)
option(BASALT_FAILPOINTS "DEBUG FAILPOINT makes the disk fail: core/io/failpoint.h" OFF)
option(BASALT_UNITY "Compile each directory as one translation unit: cmake/layers.cmake" ON)
option(BASALT_LTO "Link-time optimisation" OFF)
option(BASALT_COVERAGE "Count executed lines" OFF)
set(BASALT_SANITIZE "" CACHE STRING "Value for -fsanitize=, for example address,undefined or thread")

include(cmake/flags.cmake)
include(cmake/libs.cmake)
include(cmake/layers.cmake)
include(cmake/types.cmake)
include(cmake/embed.cmake)

# The layers that carry requests, replies and files. Their buffers do not count towards maxmemory (core/base/buf.h).
set(traffic_layers "^(core/(base|io|resp|rdb|exec|handlers|script)|net|persist/.*|cluster|shards/.*)$")
set(traffic_exceptions shards/acl shards/definitions shards/script_store shards/stats)

add_layer(core/base     USES)
add_layer(core/ds       USES core/base)
add_layer(core/json     USES core/base core/ds)
add_layer(core/vector   USES core/base core/ds)
add_layer(core/io       USES core/base)
add_layer(core/resp     USES core/base)
add_layer(core/config   USES core/base core/ds)
add_layer(core/log      USES core/base core/config)
add_layer(core/os       USES core/base core/io core/config core/log)
add_layer(core/value    USES core/base core/ds)
add_layer(core/rdb      USES core/base core/ds core/value)
add_layer(core/command  USES core/base core/resp EXCEPT command_index_gen.c)
add_layer(core/acl      USES core/base core/ds core/command)
add_layer(core/keyspace USES core/base core/ds core/value core/command)
add_layer(core/exec     USES core/base core/ds core/value core/command core/keyspace core/resp core/config)
add_layer(core/handlers      USES core/base core/ds core/value core/command core/keyspace core/resp core/config core/exec
                             core/rdb)
add_type_layers(        USES core/base core/ds core/value core/command core/keyspace core/resp core/config core/exec
                             core/rdb core/handlers core/json core/vector)
add_layer(core/search   USES core/base core/ds core/value core/command core/keyspace core/resp core/config core/exec
                             core/rdb core/handlers core/json core/vector core/types/json)
add_layer(core/script   USES core/base core/ds core/value core/command core/keyspace core/resp core/config core/exec
                             core/rdb core/handlers)
add_layer(net           USES core/base core/ds core/io core/resp core/config core/command core/acl core/exec core/value
                             core/keyspace core/log)

set(engine core/base core/ds core/io core/resp core/config core/command core/exec core/value core/keyspace core/rdb)
add_layer(persist/rdb   USES ${engine} core/handlers)
add_layer(persist/aof   USES ${engine})
add_layer(persist/tools USES ${engine} core/handlers persist/rdb persist/aof)
add_layer(cluster       USES ${engine} core/acl core/handlers core/script net persist/rdb persist/aof)

# The layers of shards/, from the bottom up (shards/README.md).
set(host ${engine} core/acl core/log core/os net cluster)
set(feature ${host} core/handlers core/search shards/runtime shards/suspend shards/stats shards/commit/state shards/request)
set(durability persist/rdb persist/aof shards/durability)
set(script_store core/script shards/script_store)
add_layer(shards/runtime      USES ${host})
add_layer(shards/suspend      USES ${host} shards/runtime)
add_layer(shards/stats        USES ${host} shards/runtime)
add_layer(shards/commit/state USES ${host} shards/runtime shards/suspend shards/stats)
add_layer(shards/request      USES ${host} core/handlers shards/runtime shards/suspend shards/stats shards/commit/state)
add_layer(shards/gate         USES ${feature})
list(APPEND feature shards/gate)
add_layer(shards/slots        USES ${feature})
add_layer(shards/nodes        USES ${host} shards/runtime)
list(APPEND feature shards/slots shards/nodes)
add_layer(shards/script_store USES ${engine} core/log core/script)
add_layer(shards/pubsub       USES ${feature})
add_layer(shards/call         USES ${feature} shards/pubsub)
list(APPEND feature shards/call)
add_layer(shards/memory       USES ${feature} shards/pubsub)
add_layer(shards/tier         USES ${feature} shards/memory)
list(APPEND feature shards/tier)
add_layer(shards/durability   USES ${feature} ${script_store} shards/memory persist/rdb persist/aof)
add_layer(shards/commit/command USES ${feature} ${durability})
add_layer(shards/health       USES ${feature} ${durability})
list(APPEND feature shards/health)
add_layer(shards/recovery     USES ${feature} ${script_store} shards/memory ${durability})
add_layer(shards/blocking     USES ${feature} shards/pubsub shards/memory ${durability} shards/commit/command)
add_layer(shards/acl          USES ${feature} shards/pubsub shards/memory shards/blocking)
add_layer(shards/txn          USES ${feature} shards/pubsub shards/memory ${durability} shards/blocking shards/acl
                                   shards/commit/command core/script)
add_layer(shards/search       USES ${feature} shards/memory ${durability} shards/commit/command shards/acl)
# The layers of shards/replication. The primary's side and the replica's side cannot include each other.
add_layer(shards/replication/history USES ${host} shards/runtime)
set(side ${feature} ${script_store} shards/memory ${durability} shards/replication/history)
add_layer(shards/replication/primary USES ${side} shards/blocking)
add_layer(shards/replication/replica USES ${side} shards/recovery shards/txn)
add_layer(shards/replication/role    USES ${side} shards/replication/primary shards/replication/replica shards/recovery
                                          shards/blocking shards/pubsub shards/acl)
set(replication shards/replication/history shards/replication/role)
add_layer(shards/scripting    USES ${feature} ${script_store} shards/pubsub shards/memory ${durability} shards/acl
                                   shards/txn)
add_layer(shards/migration    USES ${feature} ${script_store} shards/memory ${durability} shards/replication/primary
                                   shards/txn shards/acl shards/recovery)
add_layer(shards/backup       USES ${feature} ${durability} shards/recovery shards/replication/history
                                   shards/replication/primary)
add_layer(shards/definitions  USES ${feature} shards/memory shards/acl shards/search shards/migration)
add_layer(shards/clients      USES ${feature} shards/memory shards/blocking shards/acl)
add_layer(shards/gossip       USES ${feature} shards/pubsub ${replication} shards/replication/primary shards/migration)
list(APPEND feature shards/gossip)
add_layer(shards/control      USES ${feature} shards/pubsub shards/memory ${durability} shards/acl shards/scripting
                                   shards/clients ${replication} core/script)
add_layer(shards/route        USES ${feature} ${script_store} shards/pubsub shards/memory ${durability} shards/acl
                                   shards/search shards/definitions
                                   shards/txn shards/scripting shards/clients shards/migration)
add_layer(shards/sentinel     USES ${feature} shards/pubsub shards/acl)
add_layer(shards/admin        USES ${feature} ${script_store} shards/pubsub shards/memory ${durability} shards/recovery
                                   shards/blocking shards/acl shards/txn shards/scripting shards/clients shards/control
                                   ${replication} shards/migration shards/sentinel shards/backup)
add_layer(shards/metrics      USES ${feature} shards/memory ${durability} shards/control ${replication}
                                   shards/migration shards/admin shards/sentinel)
add_layer(shards/server       USES ${feature} ${script_store} shards/pubsub shards/memory ${durability} shards/recovery
                                   shards/blocking shards/acl shards/txn shards/scripting shards/clients shards/control
                                   shards/route shards/sentinel shards/admin ${replication} persist/tools
                                   shards/migration shards/metrics shards/search shards/commit/command
                                   shards/definitions shards/backup EXCEPT main.c)

include(cmake/command_index.cmake)
# A fused multiply-add rounds differently, and only some CPUs have it. Stored vectors must be the same on all.
foreach(target core_base core_vector core_search core_types_vectorset)
    target_compile_options(${target} PRIVATE -ffp-contract=off)
endforeach()
layer_library(core_base lib_mimalloc)
layer_library(core_base lib_crypto)
layer_library(core_ds lib_lzf)
layer_library(core_ds lib_lz4)
layer_library(core_ds lib_pcre2)
layer_library(core_rdb lib_lz4)
layer_library(core_rdb lib_zstd)
layer_library(core_json lib_yajl)
layer_library(core_search lib_stemmer)
layer_library(core_search lib_utf8proc)
layer_library(core_types_suggest lib_utf8proc)
layer_library(core_io lib_uring)
layer_library(core_io lib_ssl)
layer_library(core_script lib_lua)
layer_library(shards_runtime lib_ck)
layer_library(core_os lib_systemd)
layer_library(core_os lib_hwloc)
layer_library(shards_metrics lib_microhttpd)
set(page ${CMAKE_SOURCE_DIR}/shards/metrics/status)
embed_files(shards_metrics status_page.inc ${page}.html ${page}.css ${page}.js ${CHART_JS})

if(EXISTS ${CMAKE_SOURCE_DIR}/shards/server/main.c)
    add_executable(basalt-server shards/server/main.c)
    # ENABLE_EXPORTS: the crash report names functions.
    set_target_properties(basalt-server PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR} ENABLE_EXPORTS ON)
    target_include_directories(basalt-server PRIVATE ${CMAKE_BINARY_DIR}/layers/shards_server/include)
    target_link_libraries(basalt-server PRIVATE shards_server basalt_flags)
    if(BASALT_INJECTED_SERVER)
        target_sources(basalt-server PRIVATE test/crash/injected_bug_option.c)
    endif()
    file(CREATE_LINK basalt-server ${CMAKE_BINARY_DIR}/basalt-sentinel SYMBOLIC)
endif()

if(BASALT_BENCH AND NOT BASALT_FUZZ)
    include(cmake/bench.cmake)
endif()
if(BASALT_TESTS OR BASALT_FUZZ)
    enable_testing()
    include(cmake/tests.cmake)
endif()
include(cmake/tools.cmake)
include(cmake/package/package.cmake)
