# What cpack makes of the components of package.cmake. It reads this file after its -D options.
set(from ${CPACK_BASALT_FILES})

# Two Debian packages, each a group of components.
set(CPACK_COMPONENTS_ALL program service names compat)
set(CPACK_COMPONENT_PROGRAM_GROUP server)
set(CPACK_COMPONENT_SERVICE_GROUP server)
set(CPACK_COMPONENT_NAMES_GROUP redis)
set(CPACK_COMPONENT_COMPAT_GROUP redis)
set(CPACK_DEB_COMPONENT_INSTALL ON)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
if(NOT CPACK_DEBIAN_PACKAGE_RELEASE)
    set(CPACK_DEBIAN_PACKAGE_RELEASE 1)
endif()
set(CPACK_DEBIAN_PACKAGE_SECTION database)
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "")

set(CPACK_DEBIAN_SERVER_PACKAGE_NAME basalt)
set(CPACK_DEBIAN_SERVER_DESCRIPTION "Redis-compatible in-memory data store with one thread per core
Basalt divides its keys among one thread per core and keeps multi-key commands,
transactions and scripts atomic. It works with Redis clients, and replicates
and clusters with Redis and Valkey. The package includes the sentinel.")
set(CPACK_DEBIAN_SERVER_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_SERVER_PACKAGE_DEPENDS adduser)
set(CPACK_DEBIAN_SERVER_PACKAGE_RECOMMENDS redis-tools)
set(CPACK_DEBIAN_SERVER_PACKAGE_SUGGESTS "basalt-redis-compat, logrotate")
set(CPACK_DEBIAN_SERVER_PACKAGE_CONTROL_EXTRA ${from}/postinst ${from}/prerm ${from}/postrm ${from}/conffiles)

# Debian's redis-server and redis-sentinel are links to redis-check-rdb, so they cannot stay when that is diverted.
set(CPACK_DEBIAN_REDIS_PACKAGE_NAME basalt-redis-compat)
set(CPACK_DEBIAN_REDIS_DESCRIPTION "Basalt under the names of Redis's programs
Provides redis-server, redis-sentinel, redis-check-rdb and redis-check-aof as
links to basalt-server, for scripts that call those names. It can be installed
together with redis-tools, which has redis-cli.")
set(CPACK_DEBIAN_REDIS_PACKAGE_ARCHITECTURE all)
set(CPACK_DEBIAN_REDIS_PACKAGE_SOURCE basalt)
set(CPACK_DEBIAN_REDIS_PACKAGE_DEPENDS "basalt (= ${CPACK_PACKAGE_VERSION}-${CPACK_DEBIAN_PACKAGE_RELEASE})")
set(CPACK_DEBIAN_REDIS_PACKAGE_PROVIDES "redis-server, redis-sentinel")
set(CPACK_DEBIAN_REDIS_PACKAGE_CONFLICTS "redis-server, redis-sentinel, valkey-redis-compat")
set(CPACK_DEBIAN_REDIS_PACKAGE_CONTROL_EXTRA ${from}/compat/preinst ${from}/compat/postrm)
