/* aof_verify.h: finds AOF commands that this version does not understand, without loading the data set.
 *
 * Checks names, arity, options and RESTORE payloads. Errors that depend on data or configuration (WRONGTYPE, too few
 * databases) show only in a real load. Memory: one command. Owner: one thread. */
#pragma once

#include "core/exec/exec.h"
#include "persist/aof/aof_command.h"
#include "persist/aof/segment_reader.h"

/* Must not move between init and deinit. */
struct aof_verifier {
    char why[1024]; /* after a failed check: offset, command, reason and remedy */

    /* Private. */
    struct config config;
    struct engine engine;
    struct buf reply;
};

/* Borrows `handlers`: COMMAND_COUNT entries, by command id. */
void aof_verify_init(struct aof_verifier *v, exec_handler *const *handlers);
void aof_verify_deinit(struct aof_verifier *v);

/* Returns false and fills v->why if the command would stop a load. */
bool aof_verify_command(struct aof_verifier *v, const struct aof_command *c);

/* The same for all commands of a scanned segment before `end`, a frame boundary. Moves the reader. */
bool aof_verify_segment(struct aof_verifier *v, struct segment_reader *r, uint64_t end);
