/* acl_log.h: what was refused for want of rights, as ACL LOG shows it.
 *
 * Each shard keeps the refusals that it made; the server's log is gathered when somebody reads it. Refusals that are
 * alike and come within a minute are one entry that counts them. */
#pragma once

#include "core/base/buf.h"
#include "core/base/link.h"
#include "core/resp/resp_write.h"
#include "shards/acl/acl_enforce.h"

struct acl_denial {
    enum acl_verdict reason;
    enum acl_context context;
    struct bytes object; /* the command, key or channel; of a login the word AUTH or HELLO */
    struct bytes user;
};

struct acl_log {
    struct link entries; /* newest first */
    uint64_t count;
};

void acl_log_init(struct acl_log *log);
void acl_log_deinit(struct acl_log *log);

/* Counts the refusal and puts it into the log. On any thread that acts as the shard; of a connection that lives
 * elsewhere only what is constant is told. */
void acl_log_record(struct shard *shard, const struct conn *conn, const struct acl_denial *denial);

void acl_log_reset(struct acl_log *log);

/* ---- reading: copies of the entries of several shards, as one log ---- */

struct acl_log_copy {
    struct acl_log_entry *entries;
    size_t count;
};

struct acl_log_copy acl_log_copy(const struct acl_log *log);
void acl_log_copy_free(struct acl_log_copy *copy);

/* Writes the reply of ACL LOG with at most `count_max` entries, newest first. Changes the copies. */
void acl_log_reply(struct acl_log_copy *copies, unsigned copy_count, size_t count_max, int64_t now_ms,
                   struct resp_out *out);
