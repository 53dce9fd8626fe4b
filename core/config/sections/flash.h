/* flash.h: config_flash(cfg), which has a field for each row of flash.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION flash
#define CONFIG_TABLE   "core/config/sections/flash.def"
#include "core/config/config_section.def"
