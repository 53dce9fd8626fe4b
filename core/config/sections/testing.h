/* testing.h: config_testing(cfg), which has a field for each row of testing.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION testing
#define CONFIG_TABLE   "core/config/sections/testing.def"
#include "core/config/config_section.def"
