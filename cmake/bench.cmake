# Benchmark programs. bench/<name>/*.c builds `basalt-<name>` if it has a main(), and otherwise a library for the other
# programs. A directory with a CMakeLists.txt defines its own targets.
# Benchmarks may include any header.
get_property(layers GLOBAL PROPERTY BASALT_LAYERS)

add_library(bench_common INTERFACE)
target_include_directories(bench_common INTERFACE ${CMAKE_SOURCE_DIR})
target_link_libraries(bench_common INTERFACE basalt_flags)
target_compile_options(bench_common INTERFACE $<$<CONFIG:Debug>:-O0>) # a debug build only checks that they compile

file(GLOB entries CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/bench/*)
foreach(directory ${entries})
    cmake_path(GET directory FILENAME name)
    file(GLOB sources CONFIGURE_DEPENDS ${directory}/*.c)
    set(has_main FALSE)
    foreach(source ${sources})
        file(STRINGS ${source} main_line REGEX "^int main\\(" LIMIT_COUNT 1)
        if(main_line)
            set(has_main TRUE)
        endif()
    endforeach()

    if(EXISTS ${directory}/CMakeLists.txt)
        add_subdirectory(${directory})
    elseif(has_main)
        add_executable(basalt-${name} ${sources})
        target_link_libraries(basalt-${name} PRIVATE bench_common core_base core_resp core_io lib_uring)
        set_target_properties(basalt-${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
    elseif(sources)
        add_library(bench_${name} STATIC ${sources})
        target_include_directories(bench_${name} PRIVATE ${CMAKE_SOURCE_DIR})
        target_link_libraries(bench_${name} PRIVATE basalt_flags core_base)
        target_link_libraries(bench_common INTERFACE bench_${name})
    endif()
endforeach()
