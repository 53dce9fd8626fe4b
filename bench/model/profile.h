/* profile.h: transfers and waiting time by code address. */
#pragma once

#include <stdint.h>

/* `site` is a return address; `time` is in picoseconds. */
void profile_add(const void *site, uint64_t transfers, int64_t time);

void profile_clear(void);

/* Prints the `count` sites with the most time, with their source lines if addr2line is installed. Ends the profile. */
void profile_print(unsigned count, uint64_t operations);
