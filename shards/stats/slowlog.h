/* slowlog.h: the slow log (SLOWLOG).
 *
 * A command is timed on the shard that runs it, but only its connection's shard knows the client. The entry is
 * therefore sent to that shard and stored there. Ids are unique across shards and increase with time. Owner: the
 * holder of the shard's baton. */
#pragma once

#include "core/base/buf.h"
#include "core/base/link.h"
#include "shards/runtime/request.h"

struct shard;

struct slowlog {
    struct link entries; /* newest first */
    uint64_t count;
};

void slowlog_init(struct slowlog *log);
void slowlog_deinit(struct slowlog *log);

/* Adds an entry if the request's duration `us` reaches slowlog-log-slower-than. */
void slowlog_record(struct shard *shard, const struct request *request, uint64_t us);

/* Drops the oldest entries beyond slowlog-max-len. */
void slowlog_trim(struct shard *shard);

void slowlog_reset(struct slowlog *log);

/* Locates one serialized SLOWLOG GET entry in a buffer. The encoding is the same in RESP2 and RESP3. */
struct slowlog_reply_entry {
    uint64_t id;
    size_t at;
    size_t len;
};

/* Appends up to `max` entries to `text`, newest first, and their ids and positions to `shown` (`max` elements).
 * Returns the count. */
unsigned slowlog_serialize(const struct slowlog *log, unsigned max, struct buf *text,
                           struct slowlog_reply_entry *shown);
