# Only where libfuse is installed, as `cmake/setup.sh test` does: the server does not need it.
pkg_check_modules(FUSE QUIET IMPORTED_TARGET fuse3)
if(FUSE_FOUND)
    add_executable(basalt-slow-disk slow_disk.c)
    target_include_directories(basalt-slow-disk PRIVATE ${CMAKE_SOURCE_DIR})
    target_link_libraries(basalt-slow-disk PRIVATE basalt_flags PkgConfig::FUSE)
    set_target_properties(basalt-slow-disk PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
endif()
