/* rdb_legacy.h: converts ziplists (up to Redis 6) and zipmaps (up to Redis 2.4) to listpacks.
 *
 * Input is untrusted and fully validated. Free results with listpack_free. Thread: any. */
#pragma once

#include "core/base/bytes.h"

/* Gives a listpack of the elements; NULL if the ziplist is corrupt or too large. */
unsigned char *rdb_legacy_ziplist(struct bytes block) ATTR_MUST_USE;

/* Gives a listpack of field, value, ...; NULL if the zipmap is corrupt or too large. */
unsigned char *rdb_legacy_zipmap(struct bytes block) ATTR_MUST_USE;
