/* aof_command.h: decides whether a command found in an AOF can be replayed, and reports one that cannot.
 *
 * Shared by the segment loader and the importer of Redis and Valkey AOFs. Thread: any. */
#pragma once

#include "core/command/command_names.h"
#include "core/resp/resp_parse.h"

/* A command read from an AOF. */
struct aof_command {
    const struct bytes *argv; /* borrowed */
    int argc;                 /* at least 1 */
    uint64_t offset;          /* of the command's first byte in the file */
    int db;                   /* the selected database; set by the replaying code */
};

/* Decides about a command that is unknown or has failed. `why` names it, with its key, database and offset. `decide`
 * returns true to go on without the command; if it is NULL, the replay stops. */
struct aof_skipper {
    bool (*decide)(void *ctx, const char *why);
    void *ctx;
};

static inline bool aof_command_is_skipped(struct aof_skipper skipper, const char *why) {
    return skipper.decide != NULL && skipper.decide(skipper.ctx, why);
}

/* False for an error reply that comes from the flash tier. The file is not at fault then. */
static inline bool aof_command_may_skip(struct bytes reply) {
    struct bytes code = BYTES_LIT("-IOERR ");
    return reply.len < code.len || !bytes_equal(bytes_of(reply.ptr, code.len), code);
}

enum aof_action {
    AOF_ACTION_RUN,    /* a write whose handler needs only an engine */
    AOF_ACTION_SELECT, /* see aof_command_select */
    AOF_ACTION_IGNORE, /* known to change no data */
    AOF_ACTION_REFUSE, /* loading must stop */
};

/* resp_parse for AOF data: no size limits, and only non-empty arrays are commands. `input` must not be empty. */
enum resp_status aof_command_parse(struct resp_parser *parser, struct bytes input, size_t *used_out);

/* Checks name and arity. *command_out is the table row for AOF_ACTION_RUN. AOF_ACTION_REFUSE fills `why`. `names` is
 * for files of Redis, which logs a command under the name that the client used; otherwise NULL. */
enum aof_action aof_command_classify(const struct aof_command *c, const struct command_names *names,
                                     const struct command **command_out, char *why, size_t why_size);

/* Sets *db to the argument of a SELECT. Returns false and fills `why` unless it is in [0, db_count). */
bool aof_command_select(const struct aof_command *c, int db_count, int *db, char *why, size_t why_size);

/* Fills `why` with the offset, the command, its first key, the database and its RESP error `reply`. */
void aof_command_report_error(const struct aof_command *c, const struct command *command, struct bytes reply,
                              char *why, size_t why_size);
