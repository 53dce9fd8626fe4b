/* commandlog.h: the logs of slow commands (SLOWLOG), large requests and large replies (COMMANDLOG).
 *
 * A command is measured on the shard that runs it, but only its connection's shard knows the client. The entry is
 * therefore sent to that shard and stored there. Ids are unique across shards and increase with time. Owner: the
 * holder of the shard's baton. */
#pragma once

#include "core/base/buf.h"
#include "core/base/link.h"
#include "shards/runtime/request.h"

struct config;
struct shard;

enum commandlog_kind { COMMANDLOG_SLOW, COMMANDLOG_LARGE_REQUEST, COMMANDLOG_LARGE_REPLY, COMMANDLOG_KINDS };

struct commandlog_list {
    struct link entries; /* newest first */
    uint64_t count;
};

struct commandlog {
    struct commandlog_list of[COMMANDLOG_KINDS];
};

/* Entries of commands that may yet be rolled back (run.stats_undo). Initially all zero. */
struct commandlog_held {
    struct commandlog *log; /* NULL until there is an entry */
};

/* The part of a command's arguments that an entry shows. */
struct commandlog_args {
    /* `count` arguments. Each has its whole `len`, but only `bytes_max` bytes of it may be read. */
    const struct bytes *argv;
    int count;
    int missing_count; /* further arguments that the entry leaves out */
    int secret_from;   /* the arguments from this index on are redacted */
    size_t bytes_max;
};

/* Describes the request's arguments, which the result borrows. The result is empty if the command is never logged. */
struct commandlog_args commandlog_args_of(const struct config *config, const struct request *request);

/* commandlog_args_move makes `args` independent of the request by copying the arguments to `memory`. That must be
 * aligned like a pointer and have the size that commandlog_args_bytes returns. */
size_t commandlog_args_bytes(const struct commandlog_args *args);
void commandlog_args_move(struct commandlog_args *args, void *memory);

void commandlog_init(struct commandlog *log);
void commandlog_deinit(struct commandlog *log);

/* Applies the shard's configuration: drops the entries beyond the limits, and sets the sizes at which the router and
 * the batches leave their fast paths. */
void commandlog_configure(struct shard *shard);

uint64_t commandlog_max_len(const struct config *config, enum commandlog_kind kind);

/* True if the command may be logged, and `value`, in microseconds or bytes, reaches the threshold of the log. */
bool commandlog_applies(const struct config *config, enum commandlog_kind kind, const struct command *command,
                        uint64_t value);

/* Adds an entry if commandlog_applies. Call before the reply is sent. `args` is NULL for those of the request. */
void commandlog_record(struct shard *shard, enum commandlog_kind kind, const struct request *request,
                       uint64_t value, const struct commandlog_args *args);

/* Frees the entries that were held back during an attempt, or with `is_kept` adds them to the logs. */
void commandlog_end_held(struct shard *shard, struct commandlog_held *held, bool is_kept);

/* Logs the reply at offset `begin` if it is large. The reply of one part of a command is ignored, because the merged
 * reply is measured. */
void commandlog_measure_reply(struct shard *shard, const struct request *request, const struct buf *reply,
                              size_t begin);

struct commandlog_brief {
    uint64_t id;
    uint64_t value; /* microseconds or bytes */
};

/* Describes the newest entry; zeros if the list is empty. */
struct commandlog_brief commandlog_peek(const struct commandlog_list *list);

void commandlog_reset(struct commandlog_list *list);

/* Locates one serialized entry in a buffer. The encoding is the same in RESP2 and RESP3. */
struct commandlog_reply_entry {
    uint64_t id;
    size_t at;
    size_t len;
};

/* Appends up to `max` entries to `text`, newest first, and their ids and positions to `shown` (`max` elements).
 * Returns the count. */
unsigned commandlog_serialize(const struct commandlog_list *list, unsigned max, struct buf *text,
                              struct commandlog_reply_entry *shown);
