# The components. `cmake --install` installs only the first; cpack.cmake and tarball.sh combine them.
#   program  the server, its units and its documentation
#   service  what only the Debian package has: the files outside the prefix, and Debian's metadata
#   names    links with the names of Redis's programs
#   compat   the documentation directory of basalt-redis-compat
include(GNUInstallDirs)
set(from ${CMAKE_CURRENT_LIST_DIR})
set(generated ${CMAKE_BINARY_DIR}/package)

# builder(result environment_variable git_key command...): the first of the three that is not empty.
function(builder result variable key)
    set(value "$ENV{${variable}}")
    foreach(command "git;config;${key}" "${ARGN}")
        if(value STREQUAL "")
            execute_process(COMMAND ${command} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR} OUTPUT_VARIABLE value
                            OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
        endif()
    endforeach()
    set(${result} "${value}" PARENT_SCOPE)
endfunction()
builder(name DEBFULLNAME user.name id -un)
builder(address DEBEMAIL user.email sh -c "echo $(id -un)@$(uname -n)")
set(maintainer "${name} <${address}>")
if(address MATCHES "<") # Debian's tools also accept a name in DEBEMAIL
    set(maintainer "${address}")
endif()

# install_gzipped(file name directory component...)
function(install_gzipped file name directory)
    install(CODE "execute_process(COMMAND gzip -9nc \"${file}\" OUTPUT_FILE \"${generated}/${name}.gz\" COMMAND_ERROR_IS_FATAL ANY)"
            COMPONENT ${ARGN})
    install(FILES ${generated}/${name}.gz DESTINATION ${directory} COMPONENT ${ARGN})
endfunction()

install(TARGETS basalt-server COMPONENT program)
install(FILES ${CMAKE_BINARY_DIR}/basalt-sentinel TYPE BIN COMPONENT program)
install(DIRECTORY docs/ TYPE DOC COMPONENT program FILES_MATCHING REGEX "\\.(md|png|svg)$" PATTERN tools EXCLUDE)
install(FILES ${from}/basalt.conf ${from}/sentinel.conf ${from}/alerts.yml ${from}/dashboard.json
        DESTINATION ${CMAKE_INSTALL_DOCDIR}/examples COMPONENT program)
install_gzipped(${CMAKE_SOURCE_DIR}/CHANGELOG.md changelog ${CMAKE_INSTALL_DOCDIR} program)
foreach(page basalt-server.1 basalt-sentinel.1)
    install_gzipped(${CMAKE_SOURCE_DIR}/docs/${page} ${page} ${CMAKE_INSTALL_MANDIR}/man1 program)
endforeach()

# After everything that a page can link to.
install(CODE "set(docs \"${CMAKE_INSTALL_DOCDIR}\")" SCRIPT ${from}/links.cmake COMPONENT program)

# install_units(role stem title): the role's unit, and its template for more instances.
function(install_units role stem title)
    foreach(at "" @)
        string(REPLACE @ -%i instance "${at}")
        string(REPLACE @ " (%i)" description "${title}${at}")
        set(config ${stem}${instance}.conf)
        configure_file(${from}/service.in ${generated}/basalt-${role}${at}.service @ONLY)
        install(FILES ${generated}/basalt-${role}${at}.service DESTINATION lib/systemd/system COMPONENT program)
    endforeach()
    install(FILES ${from}/${stem}.conf DESTINATION /etc/basalt COMPONENT service EXCLUDE_FROM_ALL)
endfunction()
install_units(server basalt "Basalt in-memory data store")
install_units(sentinel sentinel "Basalt Sentinel")
install(FILES ${from}/logrotate DESTINATION /etc/logrotate.d RENAME basalt COMPONENT service EXCLUDE_FROM_ALL)

# Redis's names.
file(MAKE_DIRECTORY ${generated})
foreach(name redis-server redis-sentinel redis-check-rdb redis-check-aof)
    set(page basalt-server.1.gz)
    if(name STREQUAL redis-sentinel)
        set(page basalt-sentinel.1.gz)
    endif()
    file(CREATE_LINK basalt-server ${generated}/${name} SYMBOLIC)
    file(CREATE_LINK ${page} ${generated}/${name}.1.gz SYMBOLIC)
    install(FILES ${generated}/${name} TYPE BIN COMPONENT names EXCLUDE_FROM_ALL)
    install(FILES ${generated}/${name}.1.gz DESTINATION ${CMAKE_INSTALL_MANDIR}/man1 COMPONENT names EXCLUDE_FROM_ALL)
endforeach()
file(CREATE_LINK basalt ${generated}/basalt-redis-compat SYMBOLIC)
install(FILES ${generated}/basalt-redis-compat DESTINATION ${CMAKE_INSTALL_DATADIR}/doc COMPONENT compat EXCLUDE_FROM_ALL)

string(TIMESTAMP date "%a, %d %b %Y 00:00:00 +0000" UTC)
configure_file(${from}/changelog.in ${generated}/changelog.Debian @ONLY)
install_gzipped(${generated}/changelog.Debian changelog.Debian ${CMAKE_INSTALL_DOCDIR} service EXCLUDE_FROM_ALL)
string(JOIN "\n" built_in ${BASALT_BUILT_IN} "")
file(WRITE ${generated}/built-in.txt "${built_in}")
install(CODE "execute_process(COMMAND \"${from}/notices.sh\" INPUT_FILE \"${generated}/built-in.txt\"
                              OUTPUT_FILE \"${generated}/copyright\" COMMAND_ERROR_IS_FATAL ANY)"
        COMPONENT service EXCLUDE_FROM_ALL)
install(FILES ${generated}/copyright TYPE DOC COMPONENT service EXCLUDE_FROM_ALL)

set(CPACK_GENERATOR DEB)
set(CPACK_PROJECT_CONFIG_FILE ${from}/cpack.cmake)
set(CPACK_BASALT_FILES ${from})
set(CPACK_STRIP_FILES ON)
set(CPACK_PACKAGE_CONTACT "${maintainer}")
set(CPACK_DEBIAN_PACKAGE_HOMEPAGE "$ENV{BASALT_HOMEPAGE}")
include(CPack)
