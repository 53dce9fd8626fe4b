/* kernel_file.h: reads numbers from the text files of /proc and /sys. A missing or negative number, and a word such as
 * "max", read as 0. Any thread. */
#pragma once

#include <stdint.h>
#include <stdio.h>

/* Gives `directory`/`name`, open for reading, or NULL. */
FILE *kernel_file_open(const char *directory, const char *name);

/* The number in a column, counted from 0, of a file that holds only numbers. */
uint64_t kernel_file_column(const char *directory, const char *name, unsigned column);

/* The number after the word `field` at the start of a line. */
uint64_t kernel_file_field(const char *directory, const char *name, const char *field);
