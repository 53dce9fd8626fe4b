/* version.h: Basalt's version, which CMakeLists.txt also reads for the package. The redis_version field of INFO comes
 * from the redis-version directive. */
#pragma once

#define BASALT_VERSION "0.2.0"
