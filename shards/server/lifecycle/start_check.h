/* start_check.h: finds out before a start whether the server can use its files and ports. */
#pragma once

struct buf;
struct config;
struct logger;

/* Appends one line per problem, with the path and the remedy. Call in the working directory. Changes nothing. */
void start_check_persistence(const struct config *config, struct buf *errors);

/* Appends one line per port that is configured twice or does not exist. */
void start_check_ports(const struct config *config, unsigned shard_count, struct buf *errors);

/* Blocks until no other process has one of the TCP ports, for at most ten seconds in all. */
void start_check_wait_for_ports(const struct config *config, unsigned shard_count,
                                const struct logger *logger);

/* Returns why the directives that place keys contradict each other, as static text, or NULL. In cluster mode, also sets
 * `databases` to 1. */
const char *start_check_placement(struct config *config);
