/* process.h: config_process(cfg), which has a field for each row of process.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#include <locale.h>

/* locale-collate; see config_locale.h. */
struct config_locale {
    char *name;
    locale_t object; /* NULL: the order of bytes */
    bool is_missing; /* `name` is not empty, and no such locale is installed */
};

#define CONFIG_SECTION process
#define CONFIG_TABLE   "core/config/sections/process.def"
#include "core/config/config_section.def"
