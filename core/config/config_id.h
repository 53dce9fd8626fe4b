/* config_id.h: a name for the ID of each directive, such as CONFIG_maxmemory.
 *
 * Every new directive changes this enum, so only source files that name a directive's ID include it, and no header
 * does. To read a directive, include the header of its section instead. For a single
 * use outside a table or a switch, call config_id_of. */
#pragma once

enum {
#define ROW_FIELD(type, id) CONFIG_##id,
#include "core/config/config.def"
    CONFIG_COUNT
};
