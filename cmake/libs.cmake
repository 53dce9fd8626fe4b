# External libraries, each behind one target `lib_<name>`, so that CMakeLists.txt shows which layer uses which.
find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)

# pkg_lib(name module): a library that pkg-config knows; its headers are system headers.
function(pkg_lib name module)
    pkg_check_modules(${name} REQUIRED IMPORTED_TARGET ${module})
    add_library(lib_${name} INTERFACE)
    target_include_directories(lib_${name} SYSTEM INTERFACE ${${name}_INCLUDE_DIRS})
    target_link_libraries(lib_${name} INTERFACE PkgConfig::${name})
endfunction()

pkg_lib(uring liburing>=2.3)
pkg_lib(lzf liblzf)
pkg_lib(lz4 liblz4)
pkg_lib(zstd libzstd)
pkg_lib(pcre2 libpcre2-8)
pkg_lib(yajl yajl>=2.1)
pkg_lib(utf8proc libutf8proc)
pkg_lib(crypto libcrypto)
pkg_lib(ssl openssl>=3.0)
pkg_lib(systemd libsystemd)
pkg_lib(hwloc hwloc>=2.5)
pkg_lib(microhttpd libmicrohttpd>=0.9.71)

# The status page's chart library, version 3 or 4, is built into the server. Elsewhere, pass -DCHART_JS=.../chart.min.js.
find_file(CHART_JS chart.min.js PATHS /usr/share/javascript/chart.js REQUIRED NO_CMAKE_FIND_ROOT_PATH)

# liburing 2.4 renamed io_uring_buf_reg.pad to flags. The result is not cached, so that it follows a library upgrade.
include(CheckStructHasMember)
block()
    set(CMAKE_REQUIRED_DEFINITIONS -D_GNU_SOURCE)
    set(CMAKE_REQUIRED_INCLUDES ${uring_INCLUDE_DIRS})
    unset(HAVE_URING_BUF_REG_FLAGS CACHE)
    check_struct_has_member("struct io_uring_buf_reg" flags liburing.h HAVE_URING_BUF_REG_FLAGS)
endblock()
if(HAVE_URING_BUF_REG_FLAGS)
    target_compile_definitions(lib_uring INTERFACE HAVE_URING_BUF_REG_FLAGS)
endif()

# Snowball's library has no pkg-config file.
find_path(STEMMER_INCLUDE libstemmer.h REQUIRED)
find_library(STEMMER_LIBRARY stemmer REQUIRED)
add_library(lib_stemmer INTERFACE)
target_link_libraries(lib_stemmer INTERFACE ${STEMMER_LIBRARY})

# xxhash is used header-only (XXH_INLINE_ALL): the header must be there, nothing is linked.
find_path(XXHASH_INCLUDE xxhash.h REQUIRED)

# Only libck's inline functions are used, through core/base/sync.h, which any layer may include.
pkg_check_modules(ck REQUIRED ck)
target_include_directories(basalt_flags SYSTEM INTERFACE ${ck_INCLUDE_DIRS})
if(BASALT_SANITIZE MATCHES thread)
    target_compile_definitions(basalt_flags INTERFACE CK_USE_CC_BUILTINS=1)
endif()

# mimalloc's shared library replaces malloc in the whole process, which blinds ASan and TSan: they run without it, and
# BASALT_LIBC_MALLOC tells core/base/mem.c so.
add_library(lib_mimalloc INTERFACE)
if(BASALT_FUZZ OR BASALT_SANITIZE MATCHES "address|thread")
    target_compile_definitions(lib_mimalloc INTERFACE BASALT_LIBC_MALLOC)
else()
    find_path(MIMALLOC_INCLUDE mimalloc.h REQUIRED)
    find_library(MIMALLOC_LIBRARY mimalloc REQUIRED)
    target_link_libraries(lib_mimalloc INTERFACE ${MIMALLOC_LIBRARY})
endif()

# Lua and its cjson are linked statically, because core/script wraps calls between their object files (lua_internals.h).
pkg_check_modules(lua REQUIRED lua5.4)
find_library(LUA_ARCHIVE liblua5.4.a HINTS ${lua_LIBRARY_DIRS} REQUIRED)
find_library(CJSON_ARCHIVE liblua5.4-cjson.a HINTS ${lua_LIBRARY_DIRS} REQUIRED)
add_library(lib_lua INTERFACE)
target_include_directories(lib_lua SYSTEM INTERFACE ${lua_INCLUDE_DIRS})
target_link_libraries(lib_lua INTERFACE ${CJSON_ARCHIVE} ${LUA_ARCHIVE} m)
foreach(symbol luaO_str2num luaO_tostring lua_pushinteger lua_next luaL_checkinteger luaL_optinteger luaS_hash
               luaT_trybinTM luaT_trybinassocTM luaT_callorderTM luaT_callorderiTM luaT_callTMres luaT_gettm
               luaT_tryconcatTM luaO_pushvfstring lua_getallocf strbuf_new strbuf_free
               luaK_exp2val luaK_fixline luaK_storevar luaF_newtbcupval luaD_pcall luaH_finishset strcoll)
    target_link_options(lib_lua INTERFACE -Wl,--wrap=${symbol},--undefined=__wrap_${symbol})
endforeach()

# Files whose content becomes part of the server: archives, the chart library, and headers with inline functions.
# The packages carry their licence notices (cmake/package/notices.sh).
set(BASALT_BUILT_IN ${LUA_ARCHIVE} ${CJSON_ARCHIVE} ${CHART_JS} ${XXHASH_INCLUDE}/xxhash.h)
foreach(header ck_pr.h liburing.h hwloc.h openssl/err.h)
    string(MAKE_C_IDENTIFIER "HEADER_${header}" variable)
    find_file(${variable} ${header} HINTS ${ck_INCLUDE_DIRS} ${uring_INCLUDE_DIRS} ${hwloc_INCLUDE_DIRS} ${ssl_INCLUDE_DIRS} REQUIRED)
    list(APPEND BASALT_BUILT_IN ${${variable}})
endforeach()
