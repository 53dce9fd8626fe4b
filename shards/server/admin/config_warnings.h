/* config_warnings.h: finds settings that are valid, but cannot mean what the operator intended.
 *
 * An example is `maxmemory 4`, which is four bytes, or an eviction policy without a memory limit. Redis accepts such
 * settings, so they are never errors. The start-up log, CONFIG SET and --check-config report them. */
#pragma once

#include "core/base/bytes.h"

struct cgroup_mounts;
struct config;
struct config_ids;
struct server;

/* Borrows the text of one warning, which says what to change. */
typedef void config_warnings_report(const void *ctx, struct bytes text);

/* Calls `report` for each warning. With `changed`, only for those that depend on one of these directives; with NULL,
 * for all. Reads the memory limits of the host and of `cgroups`. Any thread.
 * `shard_count` is 0 if the server has yet to choose it. */
void config_warnings_find(const struct config *config, unsigned shard_count, const struct config_ids *changed,
                          const struct cgroup_mounts *cgroups, config_warnings_report *report,
                          const void *ctx);

/* Logs the warnings for the server's configuration: those that depend on a directive in `changed`, or all if it is
 * NULL. On shard 0. */
void config_warnings_log(const struct server *server, const struct config_ids *changed);
