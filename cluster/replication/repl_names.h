/* repl_names.h: rename-command in the replication stream (ADR 145). Thread: the engine's.
 *
 * A Redis or Valkey replica knows a command by one name only, skips any other, and still acknowledges it. Basalt
 * accepts both names. The functions require that engine->names is not NULL. */
#pragma once

#include "core/exec/exec.h"
#include "net/conn.h"

/* Returns the name under which to send `command`. `original` is its name in the table, in any case. */
struct bytes repl_names_choose(const struct engine *engine, const struct command *command,
                               struct bytes original);

/* True if stock replicas are known to understand `name` as `command`. */
bool repl_names_is_known(const struct engine *engine, const struct command *command, struct bytes name);

/* Like repl_names_is_known, for a command that is relayed. One that changes no data, such as PING or SELECT 0, may be
 * skipped. */
bool repl_names_can_relay(const struct engine *engine, const struct conn_request *request);

/* True if a Basalt replica with this server's settings would take the relayed command for another one. */
bool repl_names_is_ambiguous(const struct engine *engine, const struct conn_request *request);

/* Looks up a command of a stream. `is_from_stock`: Redis or Valkey wrote it. engine->names may be NULL. */
const struct command *repl_names_find(const struct engine *engine, bool is_from_stock, int argc,
                                      const struct bytes *argv);

/* Returns the name that means in Basalt's streams what argv[0] means in one of Redis or Valkey. */
struct bytes repl_names_translate(const struct engine *engine, int argc, const struct bytes *argv);

/* Corrects a request that was looked up and prefetched like a client's. */
void repl_names_resolve(const struct engine *engine, bool is_from_stock, struct conn_request *request);
