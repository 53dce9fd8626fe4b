# basalt-model needs every layer compiled with instrumentation, so it has its own preset. Other builds only compile its
# sources, which keeps them in step with the server's interfaces.
file(GLOB sources CONFIGURE_DEPENDS *.c)
add_library(bench_model OBJECT ${sources})
target_include_directories(bench_model PRIVATE ${CMAKE_SOURCE_DIR})
target_link_libraries(bench_model PRIVATE basalt_flags lib_lua)
target_compile_definitions(bench_model PRIVATE BASALT_INJECT_AT_RUN_TIME=1)
if(NOT BASALT_MODEL)
    return()
endif()
if(NOT CMAKE_C_COMPILER_ID STREQUAL GNU OR NOT CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
    message(FATAL_ERROR "BASALT_MODEL needs gcc on x86-64")
endif()

# The code is compiled as for ThreadSanitizer, but takes its ordinary paths and is linked with hooks.c instead of the
# sanitizer. libck must use the compiler's atomics, because assembly is not instrumented. core/io stands for the kernel.
set(instrumented ${layers})
list(REMOVE_ITEM instrumented core_io)
foreach(layer ${instrumented})
    if(layer MATCHES "^shards_") # for --unordered
        target_compile_definitions(${layer} PRIVATE BASALT_INJECT_AT_RUN_TIME=1)
    endif()
    target_compile_options(${layer} PRIVATE -g1 -fsanitize=thread -U__SANITIZE_THREAD__ -Wno-tsan -DCK_USE_CC_BUILTINS=1
                           --param=tsan-instrument-func-entry-exit=0 --param=tsan-distinguish-volatile=1
                           "SHELL:-include ${CMAKE_CURRENT_SOURCE_DIR}/instrument.h")
endforeach()

add_executable(basalt-model ../load/keys.c ../load/reply.c ../load/template.c)
set_target_properties(basalt-model PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
target_include_directories(basalt-model PRIVATE ${CMAKE_SOURCE_DIR})
target_link_libraries(basalt-model PRIVATE bench_model sim_io shards_server_lifecycle basalt_flags m)
target_link_options(basalt-model PRIVATE -no-pie -Wl,--wrap=listener_open_tcp,--wrap=lua_sethook
                    -Wl,--wrap=io_stream_send_now,--wrap=io_stream_sendv_now)
