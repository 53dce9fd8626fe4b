/* compat.h: config_compat(cfg), which has a field for each row of compat.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION compat
#define CONFIG_TABLE   "core/config/sections/compat.def"
#include "core/config/config_section.def"
