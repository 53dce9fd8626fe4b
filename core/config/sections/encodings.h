/* encodings.h: config_encodings(cfg), which has a field for each row of encodings.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION encodings
#define CONFIG_TABLE   "core/config/sections/encodings.def"
#include "core/config/config_section.def"
