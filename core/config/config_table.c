/* config_table.c: expands config.def into one config__row per directive, indexed by ID.
 *
 * All integer kinds store their bounds and default as uint64_t; config_value.c casts them back. Lookup by name is a
 * linear search, which only startup and CONFIG commands need. */
#include "core/config/config_id.h"
#include "core/config/config_internal.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/compat.h"
#include "core/config/sections/compression.h"
#include "core/config/sections/encodings.h"
#include "core/config/sections/flash.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/monitoring.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/scripts.h"
#include "core/config/sections/search.h"
#include "core/config/sections/security.h"
#include "core/config/sections/snapshots.h"
#include "core/config/sections/testing.h"
#include "core/config/sections/tls.h"
#include "types_config_headers.inc"

#include <limits.h>

/* Defines a name table words_<type> for each enum. */
/* clang-format off */
#define CONFIG_ENUM(type) static const struct config__enum_value words_##type[] = {
#define CONFIG_WORD(enumerator, word) {word, enumerator},
#define CONFIG_ENUM_END {NULL, 0}};
#include "core/config/config.def"
/* clang-format on */

#define NUMBER_ROW(row_kind, row_id, row_name, row_alias, row_min, row_max, value, row_flags, row_help)      \
    [CONFIG_##row_id] = {.name = (row_name),                                                                 \
                         .alias = (row_alias),                                                               \
                         .kind = (row_kind),                                                                 \
                         .flags = (row_flags),                                                               \
                         .offset = CONFIG__OFFSET_##row_id,                                                  \
                         .min = (uint64_t)(row_min),                                                         \
                         .max = (uint64_t)(row_max),                                                         \
                         .number = (uint64_t)(value),                                                        \
                         .help = (row_help)},

const struct config__row config__rows[CONFIG_COUNT] = {
#define ROW_BOOL(id, name, alias, value, flags, help)                                                        \
    NUMBER_ROW(CONFIG__BOOL, id, name, alias, 0, 1, value, flags, help)
#define ROW_INT(id, name, alias, min, max, value, flags, help)                                               \
    NUMBER_ROW(CONFIG__INT, id, name, alias, min, max, value, flags, help)
#define ROW_INT64(id, name, alias, min, max, value, flags, help)                                             \
    NUMBER_ROW(CONFIG__INT64, id, name, alias, min, max, value, flags, help)
#define ROW_MEMORY(id, name, alias, min, max, value, flags, help)                                            \
    NUMBER_ROW(CONFIG__MEMORY, id, name, alias, min, max, value, flags, help)
#define ROW_DOUBLE(row_id, row_name, row_alias, min, max, cap, value, row_flags, row_help)                   \
    [CONFIG_##row_id] = {.name = (row_name),                                                                 \
                         .alias = (row_alias),                                                               \
                         .kind = CONFIG__DOUBLE,                                                             \
                         .flags = (row_flags),                                                               \
                         .offset = CONFIG__OFFSET_##row_id,                                                  \
                         .real = &(const struct config__real){min, max, cap, value},                         \
                         .help = (row_help)},
#define ROW_ENUM(row_id, row_name, row_alias, type, value, row_flags, row_help)                              \
    [CONFIG_##row_id] = {.name = (row_name),                                                                 \
                         .alias = (row_alias),                                                               \
                         .kind = CONFIG__ENUM,                                                               \
                         .flags = (row_flags),                                                               \
                         .offset = CONFIG__OFFSET_##row_id,                                                  \
                         .number = (uint64_t)(value),                                                        \
                         .words = words_##type,                                                              \
                         .help = (row_help)},
#define ROW_STRING(row_id, row_name, row_alias, value, row_flags, row_help)                                  \
    [CONFIG_##row_id] = {.name = (row_name),                                                                 \
                         .alias = (row_alias),                                                               \
                         .kind = CONFIG__STRING,                                                             \
                         .flags = (row_flags),                                                               \
                         .offset = CONFIG__OFFSET_##row_id,                                                  \
                         .text = (value),                                                                    \
                         .help = (row_help)},
#define ROW_SPECIAL(row_id, row_name, row_alias, field_type, value, row_flags, row_help)                     \
    [CONFIG_##row_id] = {.name = (row_name),                                                                 \
                         .alias = (row_alias),                                                               \
                         .kind = CONFIG__SPECIAL,                                                            \
                         .flags = (row_flags),                                                               \
                         .offset = CONFIG__OFFSET_##row_id,                                                  \
                         .text = (value),                                                                    \
                         .special = &config__special_##row_id,                                               \
                         .help = (row_help)},
#include "core/config/config.def"
};
#undef NUMBER_ROW

const uint16_t config_id_end = CONFIG_COUNT;
static_assert((int)CONFIG_COUNT <= (int)CONFIG_IDS_MAX, "raise CONFIG_IDS_MAX");

/* True if `name` equals `word`, which may be NULL, in any case. Comparing the first letter rules out most rows
 * quickly. */
static bool is_named(struct bytes name, const char *word) {
    return word && name.len != 0 && ((name.ptr[0] ^ word[0]) & ~0x20) == 0 && bytes_is_word(name, word);
}

unsigned config__find_canonical(struct bytes name, const char **canonical_out) {
    for (unsigned i = 0; i < CONFIG_COUNT; i++) {
        const struct config__row *row = &config__rows[i];
        const char *canonical = is_named(name, row->name)    ? row->name
                                : is_named(name, row->alias) ? row->alias
                                                             : NULL;
        if (canonical) {
            *canonical_out = canonical;
            return i;
        }
    }
    *canonical_out = NULL;
    return CONFIG_COUNT;
}

unsigned config_find(struct bytes name) {
    const char *canonical;
    return config__find_canonical(name, &canonical);
}

unsigned config_id_of(const char *name) {
    unsigned id = config_find(bytes_cstr(name));
    must(id < CONFIG_COUNT);
    return id;
}

const char *config_name(unsigned id) {
    must(id < CONFIG_COUNT);
    return config__rows[id].name;
}

unsigned config_flags(unsigned id) {
    must(id < CONFIG_COUNT);
    return config__rows[id].flags;
}

const char *config_description(unsigned id) {
    must(id < CONFIG_COUNT);
    return config__rows[id].help;
}

bool config_is_boolean(unsigned id) {
    must(id < CONFIG_COUNT);
    return config__rows[id].kind == CONFIG__BOOL;
}
