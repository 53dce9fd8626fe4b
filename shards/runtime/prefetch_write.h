/* prefetch_write.h: the CPU hint that a cache line is about to be written. */
#pragma once

/* Starts to fetch the line for exclusive use. A line in another core's cache otherwise travels twice: once to be read,
 * and once more to be written. */
void prefetch_write(const void *address);
