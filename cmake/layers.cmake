# compile_by_directory(target): compiles the target's sources of each directory as one translation unit (a unity build).
# Reading the same headers for every file would take about half of the build's time. In exchange, the static names of a
# directory's files must differ. With BASALT_UNITY off, as in the preset clang, each file is compiled alone.
function(compile_by_directory target)
    set_target_properties(${target} PROPERTIES UNITY_BUILD ${BASALT_UNITY} UNITY_BUILD_MODE GROUP)
    get_target_property(sources ${target} SOURCES)
    foreach(source ${sources})
        cmake_path(GET source PARENT_PATH directory)
        cmake_path(RELATIVE_PATH directory BASE_DIRECTORY ${CMAKE_SOURCE_DIR})
        string(REPLACE "/" "-" group ${directory})
        set_source_files_properties(${source} PROPERTIES UNITY_GROUP ${group})
    endforeach()
endfunction()

# add_layer(dir USES dirs... [EXCEPT files...])
#
# Builds a static library, such as `core_base` from core/base/*.c. Its only include directory, layers/<target>/include
# in the build directory, holds symbolic links to the layer itself and to its USES, so any other include fails to
# compile. USES is not transitive: it must also list the layers that are included indirectly.
#
# A layer without sources becomes an INTERFACE library.
function(add_layer dir)
    cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "USES;EXCEPT")
    string(REPLACE "/" "_" target ${dir})
    set(root ${CMAKE_BINARY_DIR}/layers/${target}/include)

    # Recreate the links, so that none remains for a layer removed from USES.
    file(REMOVE_RECURSE ${root})
    foreach(granted ${dir} ${arg_USES})
        cmake_path(GET granted PARENT_PATH parent)
        file(MAKE_DIRECTORY ${root}/${parent})
        file(CREATE_LINK ${CMAKE_SOURCE_DIR}/${granted} ${root}/${granted} SYMBOLIC)
    endforeach()

    file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/${dir}/*.c)
    foreach(file ${arg_EXCEPT})
        list(REMOVE_ITEM sources ${CMAKE_SOURCE_DIR}/${dir}/${file})
    endforeach()

    if(sources)
        add_library(${target} STATIC ${sources})
        compile_by_directory(${target})
        target_include_directories(${target} PRIVATE ${root})
        target_compile_options(${target} PRIVATE -fmacro-prefix-map=${root}/=)
        target_link_libraries(${target} PRIVATE basalt_flags PUBLIC Threads::Threads m)
        if(dir MATCHES "${traffic_layers}" AND NOT dir IN_LIST traffic_exceptions)
            target_compile_definitions(${target} PRIVATE BASALT_TRAFFIC_LAYER)
        endif()
        if(dir IN_LIST BASALT_OPTIMISED_LAYERS)
            target_compile_options(${target} PRIVATE -O1)
        endif()
        if(BASALT_YIELD AND dir MATCHES "^shards/")
            target_compile_definitions(${target} PUBLIC BASALT_YIELD=1 BASALT_INJECT_AT_RUN_TIME=1)
        endif()
        set(scope PUBLIC)
    else()
        add_library(${target} INTERFACE)
        set(scope INTERFACE)
    endif()
    foreach(granted ${arg_USES})
        string(REPLACE "/" "_" used ${granted})
        target_link_libraries(${target} ${scope} ${used})
    endforeach()
    set_property(GLOBAL APPEND PROPERTY BASALT_LAYERS ${target})
endfunction()

# stack_layers(parent names...): adds each parent/name as a layer that uses the list `below`, and then appends it to that list.
macro(stack_layers parent)
    foreach(name ${ARGN})
        add_layer(${parent}/${name} USES ${below})
        list(APPEND below ${parent}/${name})
    endforeach()
endmacro()

# layer_library(target lib): an external library for a layer, whether or not the layer has sources yet.
function(layer_library target lib)
    get_target_property(type ${target} TYPE)
    if(type STREQUAL INTERFACE_LIBRARY)
        target_link_libraries(${target} INTERFACE ${lib})
    else()
        target_link_libraries(${target} PUBLIC ${lib})
    endif()
endfunction()
