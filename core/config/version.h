/* version.h: the versions that the server reports. */
#pragma once

/* CMakeLists.txt also reads this line, for the package. */
#define BASALT_VERSION "0.3.1"

/* The version of Redis whose behaviour clients may expect. INFO, HELLO, scripts and RDB files name it. */
#define COMPATIBLE_REDIS_VERSION "8.8.0"

/* The cause and the remedy, for a message that has named a stored file. */
#define NEWER_FILE_REFUSAL                                                                                   \
    "a newer version of Basalt has written it, in a format that this one cannot read. Start that version "   \
    "again"
