/* scripts.h: config_scripts(cfg), which has a field for each row of scripts.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION scripts
#define CONFIG_TABLE   "core/config/sections/scripts.def"
#include "core/config/config_section.def"
