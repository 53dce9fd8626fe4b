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

void commandlog_init(struct commandlog *log);
void commandlog_deinit(struct commandlog *log);

/* Applies the shard's configuration: drops the entries beyond the limits, and sets the sizes at which the router and
 * the batches leave their fast paths. */
void commandlog_configure(struct shard *shard);

uint64_t commandlog_max_len(const struct config *config, enum commandlog_kind kind);

/* Adds an entry if `value`, in microseconds or bytes, reaches the threshold of the log. Call before the reply is sent.
 * Arguments may be missing at the end of request->argv; `missing_count` says how many. */
void commandlog_record(struct shard *shard, enum commandlog_kind kind, const struct request *request,
                       uint64_t value, int missing_count);

/* Measures the reply at offset `begin`. Ignores that of a part of a command, which is measured once it is merged. */
void commandlog_measure_reply(struct shard *shard, const struct request *request, const struct buf *reply,
                              size_t begin);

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
