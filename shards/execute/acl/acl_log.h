/* acl_log.h: the log of ACL denials (ACL LOG).
 *
 * Each shard stores its own denials, and reading merges them. Identical denials within a minute share one entry with
 * a count. */
#pragma once

#include "core/base/buf.h"
#include "core/base/link.h"
#include "core/resp/resp_write.h"
#include "shards/execute/acl/acl_enforce.h"

/* A refused command or login. The strings are borrowed. */
struct acl_denial {
    enum acl_verdict reason;
    enum acl_context context;
    struct bytes object; /* the command, database, key or channel; AUTH or HELLO for a failed login */
    struct bytes user;
};

/* One shard's log, with at most acllog-max-len entries. It belongs to the holder of the shard's baton. */
struct acl_log {
    struct link entries; /* newest first */
    uint64_t count;
};

void acl_log_init(struct acl_log *log);
void acl_log_deinit(struct acl_log *log);

/* Counts a denial for INFO and logs a copy of it. The caller holds the shard's baton. `conn` may be NULL, or belong to
 * another thread; only its constant fields are read then. */
void acl_log_record(struct shard *shard, const struct conn *conn, const struct acl_denial *denial);

void acl_log_reset(struct acl_log *log);

/* ---- reading: merges copies of the shards' logs ---- */

struct acl_log_copy {
    struct acl_log_entry *entries;
    size_t count;
};

/* Gives a deep copy of the log, which any thread may use. Free it with acl_log_copy_free. */
struct acl_log_copy acl_log_copy(const struct acl_log *log);
void acl_log_copy_free(struct acl_log_copy *copy);

/* Writes the reply of ACL LOG with at most `count_max` entries, newest first. Changes the copies. */
void acl_log_reply(struct acl_log_copy *copies, unsigned copy_count, size_t count_max, int64_t now_ms,
                   struct resp_out *out);
