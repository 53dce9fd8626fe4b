# The directories of the data types in core/types/types.def.
#
# The preprocessor cannot make a file name from a row, so this writes a file that includes one kind of table from all
# directories, such as types_commands.inc. Every target sees these files and the tables, but no other file of a type.
set(types_include ${CMAKE_BINARY_DIR}/generated/types)
set(type_tables core/types/types.def)
set(for_tests "")
if(BASALT_FAILPOINTS OR BASALT_FUZZ)
    list(APPEND type_tables test/types/types.def)
    set(for_tests "#include \"test/types/types.def\"\n")
endif()
file(CONFIGURE OUTPUT ${types_include}/types_for_tests.inc CONTENT "${for_tests}")
file(REMOVE_RECURSE ${types_include}/core ${types_include}/test)

function(publish_type_table path)
    cmake_path(GET path PARENT_PATH parent)
    file(MAKE_DIRECTORY ${types_include}/${parent})
    file(CREATE_LINK ${CMAKE_SOURCE_DIR}/${path} ${types_include}/${path} SYMBOLIC)
endfunction()

set(type_directories "")
foreach(table ${type_tables})
    publish_type_table(${table})
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${table})
    cmake_path(GET table PARENT_PATH parent)
    file(STRINGS ${table} rows REGEX "^(MODULE_)?TYPE\\(")
    foreach(row ${rows})
        string(REGEX REPLACE "^[^,]*, *([a-z0-9_]+),.*" "\\1" prefix "${row}")
        if(IS_DIRECTORY ${CMAKE_SOURCE_DIR}/${parent}/${prefix})
            list(APPEND type_directories ${parent}/${prefix})
        endif()
    endforeach()
endforeach()

foreach(table commands.def docs.def config.def config.h errors.def)
    string(REPLACE ".def" "" kind ${table})
    string(REPLACE ".h" "_headers" kind ${kind})
    # Only to configure again when a table is added.
    file(GLOB unused CONFIGURE_DEPENDS core/types/*/${table} test/types/*/${table})
    set(includes "")
    foreach(directory ${type_directories})
        if(EXISTS ${CMAKE_SOURCE_DIR}/${directory}/${table})
            publish_type_table(${directory}/${table})
            string(APPEND includes "#include \"${directory}/${table}\"\n")
        endif()
    endforeach()
    file(CONFIGURE OUTPUT ${types_include}/types_${kind}.inc CONTENT "${includes}")
endforeach()
target_include_directories(basalt_flags INTERFACE ${types_include})

# add_type_layers(USES dirs...): a layer for each directory, such as core_types_array.
#
# The table in core/value names each type's operations, and that in core/config its checks. So the libraries form a
# cycle, although the includes do not.
function(add_type_layers)
    foreach(directory ${type_directories})
        add_layer(${directory} ${ARGN})
        string(REPLACE "/" "_" target ${directory})
        target_link_libraries(core_value PUBLIC ${target})
        target_link_libraries(core_config PUBLIC ${target})
    endforeach()
    set_property(TARGET core_value PROPERTY LINK_INTERFACE_MULTIPLICITY 6)
endfunction()
