/* process.h: config_process(cfg), which has a field for each row of process.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION process
#define CONFIG_TABLE   "core/config/sections/process.def"
#include "core/config/config_section.def"
