/* repl_names.h: rename-command in the replication stream. Thread: the engine's.
 *
 * A Redis or Valkey replica knows a command by one name only, skips any other, and still acknowledges it. Between
 * Basalt nodes, an original name always means the original command. A *new name* counts only if both nodes have the
 * same new names; otherwise it is an unknown command.
 *
 * Unless stated otherwise, the functions require that engine->names is not NULL. */
#pragma once

#include "core/exec/exec.h"
#include "net/conn.h"

/* The node at the other end of a link. */
enum repl_names_peer {
    REPL_NAMES_PEER_OTHER, /* Basalt with another digest, or without one */
    REPL_NAMES_PEER_SAME,  /* Basalt with this server's digest */
    REPL_NAMES_PEER_STOCK, /* Redis or Valkey */
    REPL_NAMES_PEER_COUNT,
};

/* Identifies the new names of the commands that a stream can have; 0: there are none. engine->names may be NULL. */
uint32_t repl_names_digest(const struct engine *engine);

/* True if one command has the original name of another, and a stream can have either. Such a server must refuse
 * primaries, replicas and slot migrations with REPL_NAMES_EXCHANGED_ERROR. engine->names may be NULL. */
bool repl_names_are_exchanged(const struct engine *engine);

#define REPL_NAMES_EXCHANGED_ERROR                                                                           \
    "rename-command gives one command the name of another; choose a name that no command has"

/* ---- writing and relaying ---- */

/* Returns the name under which to send `command`. `original` is its name in the table, in any case. */
struct bytes repl_names_choose(const struct engine *engine, const struct command *command,
                               struct bytes original);

/* True if stock replicas are known to understand `name` as `command`. */
bool repl_names_is_known(const struct engine *engine, const struct command *command, struct bytes name);

/* Like repl_names_is_known, for a command that is relayed. One that changes no data, such as PING or SELECT 0, may be
 * skipped. */
bool repl_names_can_relay(const struct engine *engine, const struct conn_request *request);

/* Returns the *conflicts* of a command that enters the stream: a set of bits for the kinds of replicas that cannot read
 * its name under the current repl-command-names. `is_known`: stock replicas can. FLUSHALL and FLUSHDB have
 * none: they are often renamed and rarely run, so a full sync takes the place of each. */
unsigned repl_names_find_conflicts(const struct engine *engine, const struct conn_request *request,
                                   bool is_known);

/* Returns the error with which to refuse such a replica after these conflicts, or NULL. engine->names may be NULL. */
const char *repl_names_find_refusal(const struct engine *engine, unsigned conflicts,
                                    enum repl_names_peer replica);

/* ---- reading; engine->names may be NULL ---- */

/* Looks up a command of a stream. */
const struct command *repl_names_find(const struct engine *engine, enum repl_names_peer writer, int argc,
                                      const struct bytes *argv);

/* Returns the original name of the command that `writer` means, or argv[0] if it is unknown. */
struct bytes repl_names_translate(const struct engine *engine, enum repl_names_peer writer, int argc,
                                  const struct bytes *argv);

/* Corrects a request that was looked up and prefetched like a client's. */
void repl_names_resolve(const struct engine *engine, enum repl_names_peer writer,
                        struct conn_request *request);
