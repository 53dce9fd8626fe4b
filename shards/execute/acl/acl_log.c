/* acl_log.c: records denials, and merges the logs of all shards for ACL LOG.
 *
 * A client that repeats a forbidden command must neither fill the log nor slow the server down. A denial with the same
 * *subject* (reason, context, user and object) as a recent entry therefore only raises that entry's count. Only the ten
 * latest entries are compared, and long keys are truncated. ACL LOG groups the entries of different shards in the same
 * way: it sorts them by subject and time, and merges neighbors.
 *
 *   I1  An entry's strings share one buffer, in this order: the object, the user name, the client's description.
 *
 * Each shard keeps up to acllog-max-len entries, because it cannot tell which of them the merged log will show. */
#include "shards/execute/acl/acl_log.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/security.h"
#include "net/conn_describe.h"
#include "shards/execute/acl/acl_counters.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/runtime/server.h"

#include <inttypes.h>
#include <stdlib.h>

enum { ACL_LOG_LOOK_BACK = 10, ACL_LOG_OBJECT_MAX = 1024 };

static const int64_t ACL_LOG_GROUPING_MS = 60000;

struct acl_log_entry {
    struct link link;
    uint64_t id;
    uint64_t order;                 /* server-wide sequence number of the last update */
    int64_t created_ms, updated_ms; /* monotonic */
    int64_t created_unix_ms, updated_unix_ms;
    uint64_t count; /* the denials that this entry stands for */
    enum acl_verdict reason;
    const char *context;
    struct buf text; /* I1 */
    size_t object_len;
    size_t user_len;
};

static struct bytes acl_log_object(const struct acl_log_entry *e) {
    return bytes_of(e->text.ptr, e->object_len);
}

static struct bytes acl_log_user(const struct acl_log_entry *e) {
    return bytes_of(e->text.ptr + e->object_len, e->user_len);
}

static struct bytes acl_log_client(const struct acl_log_entry *e) {
    size_t at = e->object_len + e->user_len;
    return bytes_of(e->text.ptr + at, e->text.len - at);
}

/* ---- storage ---- */

void acl_log_init(struct acl_log *log) {
    link_init_head(&log->entries);
    log->count = 0;
}

static void acl_log_free(struct acl_log_entry *e) {
    buf_deinit(&e->text);
    mem_free(e);
}

static void acl_log_trim_to(struct acl_log *log, uint64_t count_max) {
    while (log->count > count_max) {
        struct link *oldest = log->entries.prev;
        link_remove(oldest);
        acl_log_free(CONTAINER_OF(oldest, struct acl_log_entry, link));
        log->count--;
    }
}

void acl_log_reset(struct acl_log *log) {
    acl_log_trim_to(log, 0);
}

void acl_log_deinit(struct acl_log *log) {
    acl_log_reset(log);
}

static void acl_log_trim(struct shard *shard) {
    acl_log_trim_to(shard->acl_log, (uint64_t)config_security(shard->engine.config)->acllog_max_len);
}

/* ---- recording ---- */

static const char *acl_log_context(enum acl_context context) {
    static const char *const names[ACL_CONTEXT_COUNT] = {
        [ACL_CONTEXT_TOPLEVEL] = "toplevel",
        [ACL_CONTEXT_QUEUED] = "multi",
        [ACL_CONTEXT_EXEC] = "multi",
        [ACL_CONTEXT_SCRIPT] = "lua",
    };
    return names[context];
}

static void acl_log_put_truncated(struct buf *text, struct bytes object) {
    if (object.len <= ACL_LOG_OBJECT_MAX) {
        buf_put_bytes(text, object);
        return;
    }
    buf_put(text, object.ptr, ACL_LOG_OBJECT_MAX);
    buf_printf(text, "... (%zu more bytes)", object.len - ACL_LOG_OBJECT_MAX);
}

/* Appends the description of the client. If the connection belongs to another thread, only its constant fields are
 * read. */
static void acl_log_put_client(const struct shard *shard, const struct conn *conn,
                               const struct acl_denial *denial, struct buf *text) {
    if (!conn)
        return;
    if (conn->host == &shard->host && pthread_equal(pthread_self(), shard->thread))
        conn_describe(conn, CONN_LOGGED_LABEL_BYTES, text);
    else
        buf_printf(text, "id=%" PRIu64 " addr=%s laddr=%s%s user=%.*s", conn->id, conn->addr, conn->laddr,
                   denial->context == ACL_CONTEXT_EXEC ? " cmd=exec" : "",
                   (int)MIN_OF(denial->user.len, (size_t)CONN_LOGGED_LABEL_BYTES), denial->user.ptr);
}

static struct acl_log_entry *acl_log_make(const struct acl_denial *denial) {
    struct acl_log_entry *e = mem_zalloc(sizeof *e);
    e->reason = denial->reason;
    e->context = acl_log_context(denial->context);
    acl_log_put_truncated(&e->text, denial->object);
    e->object_len = e->text.len;
    acl_log_put_truncated(&e->text, denial->user);
    e->user_len = e->text.len - e->object_len;
    return e;
}

/* Compares the subjects: reason, context, user and object. */
static int acl_log_compare(const struct acl_log_entry *a, const struct acl_log_entry *b) {
    if (a->reason != b->reason)
        return a->reason < b->reason ? -1 : 1;
    int order = strcmp(a->context, b->context);
    if (order == 0)
        order = bytes_compare(acl_log_user(a), acl_log_user(b));
    return order ? order : bytes_compare(acl_log_object(a), acl_log_object(b));
}

/* Returns the recent entry that `new` duplicates, or NULL. */
static struct acl_log_entry *acl_log_find(const struct acl_log *log, const struct acl_log_entry *new,
                                          int64_t now_ms) {
    int compared = 0;
    LINK_FOR_EACH (struct acl_log_entry, e, &log->entries, link) {
        if (compared++ == ACL_LOG_LOOK_BACK)
            break;
        if (now_ms - e->updated_ms <= ACL_LOG_GROUPING_MS && acl_log_compare(e, new) == 0)
            return e;
    }
    return NULL;
}

static void acl_log_count(struct shard *shard, enum acl_verdict reason) {
    switch (reason) {
    case ACL_DENIED_DATABASE: shard->engine.counters[COUNTER_acl_access_denied_db]++; break;
    case ACL_DENIED_COMMAND: shard->engine.counters[COUNTER_acl_access_denied_cmd]++; break;
    case ACL_DENIED_KEY: shard->engine.counters[COUNTER_acl_access_denied_key]++; break;
    case ACL_DENIED_CHANNEL: shard->engine.counters[COUNTER_acl_access_denied_channel]++; break;
    case ACL_DENIED_LOGIN: shard->engine.counters[COUNTER_acl_access_denied_auth]++; break;
    case ACL_DENIED_CERTIFICATE: shard->engine.counters[COUNTER_acl_access_denied_tls_cert]++; break;
    case ACL_ALLOWED:
    case ACL_VERDICT_COUNT: break;
    }
}

void acl_log_record(struct shard *shard, const struct conn *conn, const struct acl_denial *denial) {
    struct acl_log *log = shard->acl_log;
    int64_t now_ms = shard->host.now_ms;
    acl_log_count(shard, denial->reason);
    if (config_security(shard->engine.config)->acllog_max_len == 0)
        return;
    struct acl_log_entry *new = acl_log_make(denial);
    struct acl_log_entry *e = acl_log_find(log, new, now_ms);
    if (e) {
        acl_log_free(new);
        link_remove(&e->link);
    } else {
        e = new;
        e->id = atomic_fetch_add_explicit(&shard->server->acl->next_log_id, 1, memory_order_relaxed);
        e->created_ms = now_ms;
        e->created_unix_ms = shard->engine.now_ms;
        log->count++;
    }
    e->order = atomic_fetch_add_explicit(&shard->server->acl->log_order, 1, memory_order_relaxed);
    e->updated_ms = now_ms;
    e->updated_unix_ms = shard->engine.now_ms;
    e->count++;
    e->text.len = e->object_len + e->user_len;
    acl_log_put_client(shard, conn, denial, &e->text);
    link_push_front(&log->entries, &e->link);
    acl_log_trim(shard);
}

/* ---- reading ---- */

struct acl_log_copy acl_log_copy(const struct acl_log *log) {
    struct acl_log_copy copy = {mem_alloc((log->count + 1) * sizeof *copy.entries), 0};
    LINK_FOR_EACH (const struct acl_log_entry, e, &log->entries, link) {
        struct acl_log_entry *to = &copy.entries[copy.count++];
        *to = *e;
        buf_init(&to->text);
        buf_put_bytes(&to->text, buf_bytes(&e->text));
    }
    return copy;
}

void acl_log_copy_free(struct acl_log_copy *copy) {
    for (size_t i = 0; i < copy->count; i++)
        buf_deinit(&copy->entries[i].text);
    mem_free(copy->entries);
}

/* Sorts by subject, then newest first. */
static int acl_log_by_subject(const void *left, const void *right) {
    const struct acl_log_entry *a = *(struct acl_log_entry *const *)left;
    const struct acl_log_entry *b = *(struct acl_log_entry *const *)right;
    int order = acl_log_compare(a, b);
    return order ? order : a->order > b->order ? -1 : a->order < b->order;
}

/* Sorts the newest entry first. */
static int acl_log_by_order(const void *left, const void *right) {
    const struct acl_log_entry *a = *(struct acl_log_entry *const *)left;
    const struct acl_log_entry *b = *(struct acl_log_entry *const *)right;
    return a->order > b->order ? -1 : a->order < b->order;
}

/* Merges each entry into its predecessor if both have the same subject and are at most a minute apart. The entries are
 * sorted by acl_log_by_subject. Returns how many remain. */
static size_t acl_log_merge(struct acl_log_entry **entries, size_t count) {
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        struct acl_log_entry *e = entries[i];
        struct acl_log_entry *last = kept ? entries[kept - 1] : NULL;
        if (!last || acl_log_compare(last, e) != 0 ||
            last->created_ms - e->updated_ms > ACL_LOG_GROUPING_MS) {
            entries[kept++] = e;
            continue;
        }
        last->count += e->count;
        last->id = MIN_OF(e->id, last->id);
        last->created_ms = MIN_OF(e->created_ms, last->created_ms);
        last->created_unix_ms = MIN_OF(e->created_unix_ms, last->created_unix_ms);
    }
    return kept;
}

static void acl_log_reply_entry(const struct acl_log_entry *e, int64_t now_ms, struct resp_out *out) {
    static const char *const reasons[ACL_VERDICT_COUNT] = {
        [ACL_DENIED_COMMAND] = "command",      [ACL_DENIED_KEY] = "key",
        [ACL_DENIED_CHANNEL] = "channel",      [ACL_DENIED_LOGIN] = "auth",
        [ACL_DENIED_CERTIFICATE] = "tls-cert", [ACL_DENIED_DATABASE] = "database",
    };
    resp_map(out, 10);
    resp_bulk_cstr(out, "count");
    resp_int(out, (int64_t)e->count);
    resp_bulk_cstr(out, "reason");
    resp_bulk_cstr(out, reasons[e->reason]);
    resp_bulk_cstr(out, "context");
    resp_bulk_cstr(out, e->context);
    resp_bulk_cstr(out, "object");
    resp_bulk(out, acl_log_object(e));
    resp_bulk_cstr(out, "username");
    resp_bulk(out, acl_log_user(e));
    resp_bulk_cstr(out, "age-seconds");
    resp_double(out, (double)MAX_OF(now_ms - e->updated_ms, 0) / MS_PER_S);
    resp_bulk_cstr(out, "client-info");
    resp_bulk(out, acl_log_client(e));
    resp_bulk_cstr(out, "entry-id");
    resp_int(out, (int64_t)e->id);
    resp_bulk_cstr(out, "timestamp-created");
    resp_int(out, e->created_unix_ms);
    resp_bulk_cstr(out, "timestamp-last-updated");
    resp_int(out, e->updated_unix_ms);
}

void acl_log_reply(struct acl_log_copy *copies, unsigned copy_count, size_t count_max, int64_t now_ms,
                   struct resp_out *out) {
    size_t count = 0;
    for (unsigned i = 0; i < copy_count; i++)
        count += copies[i].count;
    struct acl_log_entry **entries = mem_alloc((count + 1) * sizeof *entries);
    count = 0;
    for (unsigned i = 0; i < copy_count; i++)
        for (size_t k = 0; k < copies[i].count; k++)
            entries[count++] = &copies[i].entries[k];
    qsort(entries, count, sizeof(struct acl_log_entry *), acl_log_by_subject);
    count = acl_log_merge(entries, count);
    qsort(entries, count, sizeof(struct acl_log_entry *), acl_log_by_order);
    count = MIN_OF(count, count_max);
    resp_array(out, count);
    for (size_t i = 0; i < count; i++)
        acl_log_reply_entry(entries[i], now_ms, out);
    mem_free(entries);
}
