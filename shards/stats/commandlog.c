/* commandlog.c: creates, stores and serializes log entries.
 *
 * As in Redis, an entry keeps a limited number of arguments of limited length, and notes what was truncated. Secrets
 * are never copied. Sizes are not measured per command: the fast paths already branch on large output, and a large
 * request is noticed by the general parser, which sends its window to the slow path.
 *   I1  An entry reaches the coordinator before its command's reply (the inbox is FIFO and the reply is sent later),
 *       so the connection is still alive when its address and name are read. */
#include "shards/stats/commandlog.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/resp/resp_write.h"
#include "shards/runtime/server.h"
#include "shards/stats/redact.h"
#include "shards/stats/stats.h"

#include <stdio.h>

struct commandlog_entry {
    struct message message;
    struct link link;
    uint64_t id;
    int64_t unix_s;
    uint64_t value;
    enum commandlog_kind kind;
    struct reply_to to; /* valid until the entry is stored */
    int argc;
    struct buf args; /* as bulk strings */
    char *name;
    char addr[CONN_ADDR_MAX];
};

void commandlog_init(struct commandlog *log) {
    for (unsigned kind = 0; kind < COMMANDLOG_KINDS; kind++) {
        link_init_head(&log->of[kind].entries);
        log->of[kind].count = 0;
    }
}

static void commandlog_free(struct commandlog_entry *entry) {
    buf_deinit(&entry->args);
    mem_free(entry->name);
    mem_free(entry);
}

static void commandlog_trim_to(struct commandlog_list *log, uint64_t count_max) {
    while (log->count > count_max) {
        struct link *oldest = log->entries.prev;
        link_remove(oldest);
        commandlog_free(CONTAINER_OF(oldest, struct commandlog_entry, link));
        log->count--;
    }
}

void commandlog_reset(struct commandlog_list *list) {
    commandlog_trim_to(list, 0);
}

void commandlog_deinit(struct commandlog *log) {
    for (unsigned kind = 0; kind < COMMANDLOG_KINDS; kind++)
        commandlog_reset(&log->of[kind]);
}

/* ---- limits ---- */

uint64_t commandlog_max_len(const struct config *config, enum commandlog_kind kind) {
    const int64_t lengths[COMMANDLOG_KINDS] = {config->slowlog_max_len,
                                               config->commandlog_large_request_max_len,
                                               config->commandlog_large_reply_max_len};
    return (uint64_t)lengths[kind];
}

/* -1, which disables a log, becomes a value that is never reached. */
static uint64_t commandlog_threshold(const struct config *config, enum commandlog_kind kind) {
    const int64_t thresholds[COMMANDLOG_KINDS] = {config->slowlog_log_slower_than,
                                                  config->commandlog_request_larger_than,
                                                  config->commandlog_reply_larger_than};
    return (uint64_t)thresholds[kind];
}

void commandlog_configure(struct shard *shard) {
    const struct config *config = shard->engine.config;
    uint64_t reply_bytes = commandlog_threshold(config, COMMANDLOG_LARGE_REPLY);
    shard->large_output_bytes = reply_bytes < CONN_OUTPUT_BLOCK_BYTES ? reply_bytes : CONN_OUTPUT_BLOCK_BYTES;
    shard->large_request_bytes = commandlog_threshold(config, COMMANDLOG_LARGE_REQUEST);
    shard->host.window.may_be_large = shard->large_request_bytes < CONN_LARGE_REQUEST_BYTES;
    for (unsigned kind = 0; kind < COMMANDLOG_KINDS; kind++)
        commandlog_trim_to(&shard->commandlog->of[kind],
                           commandlog_max_len(config, (enum commandlog_kind)kind));
}

/* ---- recording ---- */

static void commandlog_put_arg(struct resp_out *out, struct bytes arg, size_t bytes_max) {
    if (arg.len <= bytes_max) {
        resp_bulk(out, arg);
        return;
    }
    struct buf text;
    buf_init(&text);
    buf_put(&text, arg.ptr, bytes_max);
    buf_printf(&text, "... (%zu more bytes)", arg.len - bytes_max);
    resp_bulk(out, buf_bytes(&text));
    buf_deinit(&text);
}

static void commandlog_copy_args(struct commandlog_entry *entry, const struct request *r, int missing_count,
                                 const struct config *config) {
    struct resp_out out;
    resp_out_init(&out, &entry->args, 2);
    int secret_from = redact_from(r->command, r->argc, r->argv);
    entry->argc = r->argc > config->slowlog_entry_max_argc ? config->slowlog_entry_max_argc - 1 : r->argc;
    for (int i = 0; i < entry->argc; i++) {
        if (i >= secret_from)
            resp_bulk_cstr(&out, REDACT_TEXT);
        else
            commandlog_put_arg(&out, r->argv[i], (size_t)config->slowlog_entry_max_string_len);
    }
    missing_count += r->argc - entry->argc;
    if (missing_count != 0) {
        char text[64];
        snprintf(text, sizeof text, "... (%d more arguments)", missing_count);
        resp_bulk_cstr(&out, text);
        entry->argc++;
    }
}

/* On the coordinator: adds the client's address and name and stores the entry. */
static void commandlog_store(struct shard *shard, struct commandlog_entry *entry) {
    const struct conn *conn = entry->to.conn;
    if (conn) {
        memcpy(entry->addr, conn->addr, sizeof entry->addr);
        if (conn->name) {
            size_t bytes = strlen(conn->name) + 1;
            entry->name = mem_alloc(bytes);
            memcpy(entry->name, conn->name, bytes);
        }
    }
    struct commandlog_list *list = &shard->commandlog->of[entry->kind];
    link_push_front(&list->entries, &entry->link);
    list->count++;
    commandlog_trim_to(list, commandlog_max_len(shard->engine.config, entry->kind));
}

static void commandlog_on_entry(struct shard *shard, struct message *message) {
    commandlog_store(shard, CONTAINER_OF(message, struct commandlog_entry, message));
}

void commandlog_record(struct shard *shard, enum commandlog_kind kind, const struct request *r,
                       uint64_t value, int missing_count) {
    const struct config *config = shard->engine.config;
    if (value < commandlog_threshold(config, kind) || commandlog_max_len(config, kind) == 0 ||
        (r->command->flags & CMD_SKIP_SLOWLOG))
        return;
    struct commandlog_entry *entry = mem_zalloc(sizeof *entry);
    entry->id =
        atomic_fetch_add_explicit(&shard->server->stats->next_commandlog_ids[kind], 1, memory_order_relaxed);
    entry->unix_s = shard->engine.now_ms / MS_PER_S;
    entry->value = value;
    entry->kind = kind;
    entry->to = r->to;
    commandlog_copy_args(entry, r, missing_count, config);
    if (r->to.coordinator == shard->index) {
        commandlog_store(shard, entry);
    } else {
        entry->message.run = commandlog_on_entry; /* I1 */
        shard_send(shard, r->to.coordinator, &entry->message);
    }
}

ATTR_COLD static void commandlog_record_reply(struct shard *shard, const struct request *r,
                                              const struct buf *reply, size_t begin) {
    if (begin < reply->len && !(r->flags & REQUEST_IS_PART))
        commandlog_record(shard, COMMANDLOG_LARGE_REPLY, r, buf_span_size(buf_span_from(reply, begin)), 0);
}

ATTR_LINK_INLINE void commandlog_measure_reply(struct shard *shard, const struct request *r,
                                               const struct buf *reply, size_t begin) {
    if (UNLIKELY(buf_size(reply) >= shard->large_output_bytes))
        commandlog_record_reply(shard, r, reply, begin);
}

/* ---- serialization ---- */

unsigned commandlog_serialize(const struct commandlog_list *log, unsigned max, struct buf *text,
                              struct commandlog_reply_entry *shown) {
    struct resp_out out;
    unsigned count = 0;
    resp_out_init(&out, text, 2);
    for (struct link *node = log->entries.next; node != &log->entries && count < max; node = node->next) {
        const struct commandlog_entry *entry = CONTAINER_OF(node, struct commandlog_entry, link);
        struct commandlog_reply_entry *s = &shown[count++];
        s->id = entry->id;
        s->at = text->len;
        resp_array(&out, 6);
        resp_int(&out, (int64_t)entry->id);
        resp_int(&out, entry->unix_s);
        resp_int(&out, (int64_t)entry->value);
        resp_array(&out, (size_t)entry->argc);
        resp_raw(&out, buf_bytes(&entry->args));
        resp_bulk_cstr(&out, entry->addr);
        resp_bulk_cstr(&out, entry->name ? entry->name : "");
        s->len = text->len - s->at;
    }
    return count;
}
