/* start_check.h: finds out before a start whether the configured persistence can read and write its files. */
#pragma once

struct buf;
struct config;

/* Appends one line per problem, with the path and the remedy. Call in the working directory. Changes nothing. */
void start_check_persistence(const struct config *config, struct buf *errors);
