# Tests. The path of a file determines how it is built:
#   test/unit/<source path>/<stem>_test.c   a Criterion program, label unit, linked with its layer and what that uses
#   test/stress|sim/*.c                     plain programs, label stress or sim, linked with every layer
#   test/fuzz/<name>_fuzz.c                 libFuzzer programs (BASALT_FUZZ), label fuzz, corpus in test/fuzz/corpus/<name>;
#                                           other ASan builds only replay the corpus, label corpus
#   test/support/*.c                        helpers for all of them
# Tests may include any header of the tree.
get_property(layers GLOBAL PROPERTY BASALT_LAYERS)
set(test_bin ${CMAKE_BINARY_DIR}/test)
set(BASALT_SIM_SEEDS "" CACHE STRING "Seeds per simulator under ctest; empty for the default of each simulator")

# A sanitizer's report goes to a file: Criterion hides what its workers print, and a leaking test still exits with 0.
# The fixture makes ctest itself fail when a run of tests has left such a file.
# Two slow interceptors are off: Criterion calls __tls_get_addr for each assertion, and strstr often when it starts a test.
set(sanitizer_logs ${CMAKE_BINARY_DIR}/sanitizer-logs)
set(BASALT_ASAN_QUARANTINE_MB 256 CACHE STRING "Freed memory that ASan keeps from being reused under ctest")
set(asan_savings intercept_tls_get_addr=0:intercept_strstr=0:quarantine_size_mb=${BASALT_ASAN_QUARANTINE_MB})
set(asan_traps handle_sigill=1:handle_sigtrap=1) # in CI, a failed check of UBSan is a trap: test/ci/ci.py
set(sanitizer_env
    "ASAN_OPTIONS=log_path=${sanitizer_logs}/asan:detect_stack_use_after_return=1:${asan_traps}:${asan_savings}"
    "UBSAN_OPTIONS=log_path=${sanitizer_logs}/ubsan:print_stacktrace=1"
    "TSAN_OPTIONS=log_path=${sanitizer_logs}/tsan")
# This check takes a third of the unit tests' time. The simulators and servers, which pass data between stacks, always have it.
option(BASALT_UNIT_USE_AFTER_RETURN "ASan looks for uses of a stack frame after its return in unit tests too" ON)
if(BASALT_SANITIZE)
    add_test(NAME sanitizer-logs-begin COMMAND ${CMAKE_COMMAND} -E rm -rf ${sanitizer_logs})
    add_test(NAME sanitizer-logs-dir COMMAND ${CMAKE_COMMAND} -E make_directory ${sanitizer_logs})
    add_test(NAME sanitizer-logs-empty COMMAND ${CMAKE_SOURCE_DIR}/test/ci/sanitizers/check_logs.sh ${sanitizer_logs})
    set_tests_properties(sanitizer-logs-begin PROPERTIES FIXTURES_SETUP sanitizer_logs LABELS fixture)
    set_tests_properties(sanitizer-logs-dir PROPERTIES FIXTURES_SETUP sanitizer_logs LABELS fixture
                         DEPENDS sanitizer-logs-begin)
    set_tests_properties(sanitizer-logs-empty PROPERTIES FIXTURES_CLEANUP sanitizer_logs LABELS fixture)
endif()

# Some versions of TSan cannot place their shadow memory when the kernel randomises addresses widely.
set(launcher "")
if(BASALT_SANITIZE MATCHES thread)
    find_program(SETARCH setarch)
    if(SETARCH)
        set(launcher ${SETARCH} -R)
    endif()
endif()

file(GLOB support CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/test/support/*.c)
add_library(test_support INTERFACE)
target_link_libraries(test_support INTERFACE sim_io)
if(support)
    add_library(test_support_objects STATIC ${support})
    target_include_directories(test_support_objects PRIVATE ${CMAKE_SOURCE_DIR})
    target_link_libraries(test_support_objects PRIVATE basalt_flags)
    target_link_libraries(test_support INTERFACE test_support_objects)
endif()

# test_program(source labels seconds libs...): one program, one ctest entry named by the path below test/. The first label
# is the kind of test, and the target KIND-programs builds all of a kind.
function(test_program source labels seconds)
    list(GET labels 0 label)
    cmake_path(RELATIVE_PATH source BASE_DIRECTORY ${CMAKE_SOURCE_DIR}/test OUTPUT_VARIABLE path)
    string(REGEX REPLACE "\\.c$" "" name ${path})
    string(REPLACE "/" "_" target ${name})
    add_executable(${target} ${source})
    set_target_properties(${target} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${test_bin})
    target_include_directories(${target} PRIVATE ${CMAKE_SOURCE_DIR})
    target_link_libraries(${target} PRIVATE test_support ${ARGN} basalt_flags)
    if(NOT TARGET ${label}-programs)
        add_custom_target(${label}-programs)
    endif()
    add_dependencies(${label}-programs ${target})
    if(label STREQUAL unit)
        # Optimising a test takes longer than running it. The code under test keeps the preset's level.
        target_compile_options(${target} PRIVATE -O0 -include ${CMAKE_SOURCE_DIR}/test/unit/assertions.h)
        target_link_options(${target} PRIVATE LINKER:--as-needed)
    endif()
    if(labels STREQUAL unit)
        set_target_properties(${target} PROPERTIES BASALT_SAME_UNDER_ASAN ON)
    endif()
    if(label STREQUAL unit AND NOT BASALT_UNIT_USE_AFTER_RETURN)
        string(REPLACE use_after_return=1 use_after_return=0 sanitizer_env "${sanitizer_env}")
    endif()
    set(arguments "")
    if(label STREQUAL sim)
        set(arguments ${BASALT_SIM_SEEDS})
        if(arguments AND name STREQUAL "sim/group_sim") # a seed takes 4 s under ASan
            set(arguments 2)
        endif()
    elseif(label STREQUAL corpus)
        string(REGEX REPLACE "([a-z_]+)_fuzz\\.c$" "corpus/\\1/*" pattern ${source})
        file(GLOB arguments CONFIGURE_DEPENDS ${pattern})
    endif()
    if(NOT label STREQUAL fuzz)
        add_test(NAME ${name} COMMAND ${launcher} $<TARGET_FILE:${target}> ${arguments}
                 WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
        set_tests_properties(${name} PROPERTIES LABELS "${labels}" TIMEOUT ${seconds} ENVIRONMENT "${sanitizer_env}")
        if(BASALT_SANITIZE)
            set_tests_properties(${name} PROPERTIES FIXTURES_REQUIRED sanitizer_logs)
        endif()
    endif()
endfunction()

if(BASALT_FUZZ)
    set(BASALT_FUZZ_SECONDS 15 CACHE STRING "Seconds for each fuzz target under ctest")
    file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/test/fuzz/*_fuzz.c)
    math(EXPR limit "${BASALT_FUZZ_SECONDS} * 2 + 60")
    foreach(source ${sources})
        test_program(${source} fuzz ${limit} ${layers})
        cmake_path(GET source STEM stem)
        string(REGEX REPLACE "_fuzz$" "" name ${stem})
        target_link_options(fuzz_${stem} PRIVATE -fsanitize=fuzzer)
        # New inputs go to the build directory; the committed corpus is only read.
        file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/corpus/${name} ${CMAKE_BINARY_DIR}/crashes)
        set(seeds "")
        if(IS_DIRECTORY ${CMAKE_SOURCE_DIR}/test/fuzz/corpus/${name})
            set(seeds ${CMAKE_SOURCE_DIR}/test/fuzz/corpus/${name})
        endif()
        add_test(NAME fuzz/${name}
                 COMMAND $<TARGET_FILE:fuzz_${stem}> -max_total_time=${BASALT_FUZZ_SECONDS} -timeout=10 -rss_limit_mb=2048
                         -artifact_prefix=${CMAKE_BINARY_DIR}/crashes/${name}- -verbosity=0 -print_final_stats=1
                         ${CMAKE_BINARY_DIR}/corpus/${name} ${seeds}
                 WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
        set_tests_properties(fuzz/${name} PROPERTIES LABELS fuzz TIMEOUT ${limit})
    endforeach()
    return()
endif()

if(BASALT_SANITIZE MATCHES address)
    add_library(fuzz_replay OBJECT ${CMAKE_SOURCE_DIR}/test/fuzz/replay.c)
    target_include_directories(fuzz_replay PRIVATE ${CMAKE_SOURCE_DIR})
    target_link_libraries(fuzz_replay PRIVATE basalt_flags)
    file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/test/fuzz/*_fuzz.c)
    foreach(source ${sources})
        test_program(${source} corpus 300 fuzz_replay ${layers})
    endforeach()
endif()

# Criterion aborts under TSan, so that build has the plain programs only.
if(NOT BASALT_SANITIZE MATCHES thread)
    pkg_lib(criterion criterion)
    # data_type_test.c replaces this file at link time, which works only if the file is an object of its own.
    set_source_files_properties(${CMAKE_SOURCE_DIR}/core/value/data_type.c PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
    # Criterion executes the program anew for each test, so loading its libraries takes longer than most tests.
    pkg_check_modules(git2 REQUIRED libgit2)
    string(REGEX MATCH "^[0-9]+\\.[0-9]+" git2_soversion ${git2_VERSION})
    add_library(criterion_start SHARED ${CMAKE_SOURCE_DIR}/test/unit/criterion_start.c)
    set_target_properties(criterion_start PROPERTIES OUTPUT_NAME git2 SOVERSION ${git2_soversion}
                          LIBRARY_OUTPUT_DIRECTORY ${test_bin}/lib COMPILE_OPTIONS "" LINK_OPTIONS "")
    target_link_libraries(criterion_start PRIVATE basalt_flags)
    set(criterion_libraries -Wl,--push-state,--no-as-needed criterion_start -Wl,--pop-state lib_criterion)
    # CI runs every unit test under ASan. Without ASan it runs only those labelled unit-native, which concern the
    # allocator that ASan replaces.
    set(differs_under_asan "heap|defrag|SANITIZE")
    file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/test/unit/*_test.c)
    foreach(source ${sources})
        # test/unit/core/ds/dict_test.c belongs to the layer core_ds.
        cmake_path(RELATIVE_PATH source BASE_DIRECTORY ${CMAKE_SOURCE_DIR}/test/unit OUTPUT_VARIABLE path)
        cmake_path(GET path PARENT_PATH directory)
        string(REPLACE "/" "_" layer "${directory}")
        # Tests of shards/ may create a whole server.
        if(NOT layer IN_LIST layers OR layer MATCHES "^shards_")
            set(layer ${layers})
        endif()
        file(STRINGS ${source} differences REGEX "${differs_under_asan}")
        set(labels unit)
        if(differences)
            list(APPEND labels unit-native)
        endif()
        test_program(${source} "${labels}" 300 ${layer} ${criterion_libraries})
    endforeach()
endif()

# The simulators that use test/sim/harness run the real shards in one thread, and switch between them at their yield
# points (shards/runtime/yield.h).
if(BASALT_YIELD)
    file(GLOB sim_harness CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/test/sim/harness/*.c ${CMAKE_SOURCE_DIR}/test/workloads/*.c
         ${CMAKE_SOURCE_DIR}/test/history/check.c)
    list(FILTER sim_harness EXCLUDE REGEX "/(seeds|coro)[.]c$") # they have none of those hooks, so any simulator can use them
    add_library(sim_harness OBJECT EXCLUDE_FROM_ALL ${sim_harness})
    compile_by_directory(sim_harness)
    set(light_sources ${sim_harness})
    list(FILTER light_sources EXCLUDE REGEX "/test/sim/harness/") # they include none of the server's headers
    set_source_files_properties(${light_sources} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
    add_library(sim_seeds OBJECT EXCLUDE_FROM_ALL ${CMAKE_SOURCE_DIR}/test/sim/harness/seeds.c
                ${CMAKE_SOURCE_DIR}/test/sim/harness/coro.c)
    # group_sim runs whole server processes. The linker redirects each function that has a WRAP in these files.
    set(wrappers ${CMAKE_SOURCE_DIR}/test/sim/group/system_calls.c ${CMAKE_SOURCE_DIR}/test/sim/group/terms.c)
    file(GLOB sim_group CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/test/sim/group/*.c)
    add_library(sim_group OBJECT EXCLUDE_FROM_ALL ${sim_group})
    compile_by_directory(sim_group)
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${wrappers})
    foreach(source ${wrappers})
        file(READ ${source} text)
        string(REGEX MATCHALL "\nWRAP\\([^,]+, [a-z_]+" wrapped "${text}")
        list(TRANSFORM wrapped REPLACE "^.*, " "LINKER:--wrap=")
        target_link_options(sim_group INTERFACE ${wrapped})
    endforeach()
    foreach(library sim_harness sim_seeds sim_group)
        target_include_directories(${library} PRIVATE ${CMAKE_SOURCE_DIR})
        target_link_libraries(${library} PRIVATE basalt_flags shards_runtime)
    endforeach()
    set(sim_seconds 1800) # the long tier's 300 seeds take about 240 s of CPU time under ASan
    file(GLOB sim_programs CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/test/sim/*.c)
    foreach(source ${sim_programs})
        file(STRINGS ${source} uses REGEX "include \"test/sim/harness/(harness|workload)")
        if(uses)
            test_program(${source} sim ${sim_seconds} sim_harness sim_seeds ${layers})
        elseif(source MATCHES "/group_sim[.]c$")
            test_program(${source} sim ${sim_seconds} sim_group sim_seeds ${layers})
        else()
            test_program(${source} sim ${sim_seconds} sim_seeds ${layers})
        endif()
        # The quick tier runs only the first seeds.
        cmake_path(GET source STEM stem)
        set(seeds 10)
        if(stem STREQUAL group_sim)
            set(seeds 2)
        endif()
        add_test(NAME sim/${stem}_quick COMMAND sim_${stem} ${seeds})
        set_tests_properties(sim/${stem}_quick PROPERTIES LABELS quick TIMEOUT 600)
    endforeach()
    # Seeds that have found rare faults.
    foreach(run "cluster_sim;1;4144676997" # two failovers rename the shard of a node that is down
                "cluster_sim;1;11231472" # a replica calls its demoted primary, and is then needed to vouch
                "cluster_sim;1;1183811166" # a candidate repeats its request to fetch just as the fetch ends
                "crash_sim;1;2239227438" # a write gets its lock while the AOF closes after a failed fsync
                "sentinel_sim;1;3805044004" # both copies of a write are lost after min-replicas-to-ack was raised
                "group_sim;1;8" # an older AOF is put back before a start that could be warm
                "group_sim;1;4283357148" # the fourth node gets min-replicas-to-ack after the others have formed the group
                "group_sim;1;175957570" # the primary of a new cluster shard fails before its first term is confirmed
                "group_sim;1;100000587" # a new replica stands before it has had a heartbeat from its primary
                "group_sim;1;1183809031" # a replica moves to another shard while its sibling is down
                "group_sim;1;1183809030" # a sentinel is told to monitor a primary that has just been replaced
                "group_sim;1;144844258" # an upgrade without files reaches the primary before a replica is a member
                "group_sim;1;144844388" # a new sentinel fails over before it has seen a replica that is down
                "group_sim;1;731200581" # a destination is replaced while it saves its claim to a slot
                "group_sim;1;842300034" # the primary of a new cluster shard fails before it has named its group
                "group_sim;1;900031" # the same, on machines that have served an earlier shard
                "group_sim;1;1219018844" # a requested failover ends while a replica is chosen to miss the setting
                "group_sim;1;120623767" # a replica takes over after ACCEPT-DATA, before it has adopted the new membership
                "cluster_sim;1;15" # a replica that has been removed stands without a proof
                "shards_sim;1;128" # flash writes fail while the shard lock prevents evictions
                "shards_sim;1;266" # a write follows an EXEC that pauses writes, and has waited for compressed values
                "shards_sim;1;500548" # a BGSAVE arrives after the shutdown has ended the saves
                "shards_sim;1;500811" # making room for a routed write spills the value that it needs
                "shards_sim;1;2876507769" # a shard closes a training sample while another one adds a value
                "power_sim;1;485407428" # a power cut leaves the files of a process crash at an earlier instant
                "power_sim;1;1548701574") # a process crash keeps the second half of an unacknowledged pipeline
        string(REPLACE ";1;" "_" name "${run}")
        add_test(NAME sim/${name} COMMAND sim_${run})
        set_tests_properties(sim/${name} PROPERTIES LABELS sim TIMEOUT 600 ENVIRONMENT SIM_COMPRESS=no)
    endforeach()
    set_property(TEST sim/group_sim_900031 APPEND PROPERTY ENVIRONMENT
                 SIM_STEPS=grow-and-shrink,import-slot SIM_LAYOUTS=cluster,cluster-of-two)
    set_property(TEST sim/group_sim_8 APPEND PROPERTY ENVIRONMENT SIM_TIER=usual)
    set_property(TEST sim/shards_sim_266 sim/shards_sim_500548 sim/shards_sim_2876507769
                 PROPERTY ENVIRONMENT SIM_COMPRESS=yes)
    set_property(TEST sim/shards_sim_128 sim/shards_sim_500548 sim/shards_sim_500811 APPEND PROPERTY ENVIRONMENT SIM_TIER=flash)
endif()

# injected_test(name program bug first [VARIABLE=value...]): passes if one of 2000 seeds from `first` finds the bug.
function(injected_test name program bug first)
    add_test(NAME sim/${name}_${bug} COMMAND sim_${program} --inject ${bug} 2000 ${first})
    set_tests_properties(sim/${name}_${bug} PROPERTIES LABELS sim TIMEOUT 600 ENVIRONMENT "${ARGN}")
endfunction()

# The bugs may corrupt memory, so they do not run under sanitizers.
if(BASALT_YIELD AND NOT BASALT_SANITIZE)
    # Those of shards/runtime/injected_bugs.h. Bugs 3 and 5 are for test/history and test/crash.
    injected_test(injected shards_sim 1 1)
    injected_test(injected shards_sim 2 1)
    injected_test(injected crash_sim 4 1)
    injected_test(injected crash_sim 6 1)
    injected_test(injected crash_sim 7 1 SIM_TIER=flash)
    injected_test(injected replica_sim 8 1)
    injected_test(injected replica_sim 9 1)
    injected_test(injected group_sim 10 1
                  SIM_ACKS=yes SIM_LAYOUTS=cluster SIM_STEPS=import-slot SIM_FAULTS=crash SIM_PERSISTENCE=none)
    injected_test(injected group_sim 11 1
                  SIM_ACKS=yes SIM_LAYOUTS=sentinel SIM_STEPS=nothing SIM_FAULTS=power-cut-of-all SIM_PERSISTENCE=always)

    # Those of test/sim/sync_group.h. Bugs 5, 10 and 11 need faults that are rare in cluster_sim.
    set(bugs 1 2 3 4 5 6 7 8 9 10 11)
    set(first_seeds 1 1 1 56 818 1 105 1 1 138 51)
    foreach(bug first IN ZIP_LISTS bugs first_seeds)
        injected_test(sentinel_injected sentinel_sim ${bug} ${first})
    endforeach()
    foreach(bug 1 2 3 4 6 7 8 9)
        injected_test(cluster_injected cluster_sim ${bug} 1)
    endforeach()
endif()

file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/test/stress/*.c)
foreach(source ${sources})
    test_program(${source} stress 600 ${layers})
endforeach()

# What CI builds without sanitizers: every program, except the unit tests that it runs only under ASan.
add_custom_target(native)
get_directory_property(targets BUILDSYSTEM_TARGETS)
foreach(target ${targets})
    get_target_property(type ${target} TYPE)
    get_target_property(is_excluded ${target} EXCLUDE_FROM_ALL)
    get_target_property(is_same ${target} BASALT_SAME_UNDER_ASAN)
    if(type STREQUAL EXECUTABLE AND NOT is_excluded AND NOT is_same)
        add_dependencies(native ${target})
    endif()
endforeach()
