/* commandlog.c: creates, stores and serializes log entries.
 *
 * As in Redis, an entry keeps a limited number of arguments of limited length, and notes what was truncated. Secrets
 * are never copied. Sizes are not measured per command: the fast paths already branch on large output, and a large
 * request is noticed by the general parser, which sends its window to the slow path.
 *
 *   I1  An entry reaches the coordinator before its command's reply (the inbox is FIFO and the reply is sent later),
 *       so the connection is still alive when its address and name are read.
 *
 * The calls inside a script count neither as large requests nor as large replies. */
#include "shards/request/stats/commandlog.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/monitoring.h"
#include "core/resp/resp_write.h"
#include "net/conn_describe.h"
#include "shards/request/stats/redact.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"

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

struct commandlog_brief commandlog_peek(const struct commandlog_list *list) {
    if (list->count == 0)
        return (struct commandlog_brief){0};
    const struct commandlog_entry *entry = LINK_FIRST(struct commandlog_entry, &list->entries, link);
    return (struct commandlog_brief){entry->id, entry->value};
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
    const int64_t lengths[COMMANDLOG_KINDS] = {config_monitoring(config)->slowlog_max_len,
                                               config_monitoring(config)->commandlog_large_request_max_len,
                                               config_monitoring(config)->commandlog_large_reply_max_len};
    return (uint64_t)lengths[kind];
}

/* The threshold of a log. -1, which disables the log, becomes a value that is never reached. */
static uint64_t commandlog_threshold(const struct config *config, enum commandlog_kind kind) {
    const int64_t thresholds[COMMANDLOG_KINDS] = {config_monitoring(config)->slowlog_log_slower_than,
                                                  config_monitoring(config)->commandlog_request_larger_than,
                                                  config_monitoring(config)->commandlog_reply_larger_than};
    return (uint64_t)thresholds[kind];
}

bool commandlog_applies(const struct config *config, enum commandlog_kind kind, const struct command *command,
                        uint64_t value) {
    return value >= commandlog_threshold(config, kind) && !(command->flags & CMD_SKIP_SLOWLOG);
}

void commandlog_configure(struct shard *shard) {
    const struct config *config = shard->engine.config;
    uint64_t reply_bytes = commandlog_threshold(config, COMMANDLOG_LARGE_REPLY);
    shard->large_output_bytes = MIN_OF(reply_bytes, CONN_OUTPUT_BLOCK_BYTES);
    shard->large_request_bytes = commandlog_threshold(config, COMMANDLOG_LARGE_REQUEST);
    shard->host.window.may_be_large = shard->large_request_bytes < CONN_LARGE_REQUEST_BYTES;
    for (unsigned kind = 0; kind < COMMANDLOG_KINDS; kind++)
        commandlog_trim_to(&shard->commandlog->of[kind],
                           commandlog_max_len(config, (enum commandlog_kind)kind));
}

/* ---- arguments ---- */

struct commandlog_args commandlog_args_of(const struct config *config, const struct request *r) {
    if (r->command->flags & CMD_SKIP_SLOWLOG)
        return (struct commandlog_args){0};
    int count = r->argc > config_monitoring(config)->slowlog_entry_max_argc
                    ? config_monitoring(config)->slowlog_entry_max_argc - 1
                    : r->argc;
    return (struct commandlog_args){r->argv, count, r->argc - count,
                                    redact_from(r->command, r->argc, r->argv),
                                    (size_t)config_monitoring(config)->slowlog_entry_max_string_len};
}

static size_t commandlog_shown_bytes(const struct commandlog_args *args, int i) {
    return MIN_OF(args->argv[i].len, args->bytes_max);
}

size_t commandlog_args_bytes(const struct commandlog_args *args) {
    size_t bytes = (size_t)args->count * sizeof *args->argv;
    for (int i = 0; i < args->count; i++)
        bytes += commandlog_shown_bytes(args, i);
    return bytes;
}

void commandlog_args_move(struct commandlog_args *args, void *memory) {
    struct commandlog_args old = *args; /* a local copy, which the stores below cannot change */
    struct bytes *argv = memory;
    char *at = (char *)(argv + old.count);
    for (int i = 0; i < old.count; i++) {
        struct bytes shown = bytes_of(old.argv[i].ptr, commandlog_shown_bytes(&old, i));
        argv[i] = bytes_of(at, old.argv[i].len);
        at = bytes_copy_short(at, shown);
    }
    args->argv = argv;
}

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

static void commandlog_copy_args(struct commandlog_entry *entry, struct commandlog_args args) {
    struct resp_out out;
    /* Allocate in this layer, so that the buffer counts towards maxmemory, unlike a reply (buf.h). */
    buf_grow(&entry->args, 1);
    resp_out_init(&out, &entry->args, 2);
    entry->argc = args.count;
    for (int i = 0; i < args.count; i++) {
        if (i >= args.secret_from)
            resp_bulk_cstr(&out, REDACT_TEXT);
        else
            commandlog_put_arg(&out, args.argv[i], args.bytes_max);
    }
    if (args.missing_count != 0) {
        char text[64];
        snprintf(text, sizeof text, "... (%d more arguments)", args.missing_count);
        resp_bulk_cstr(&out, text);
        entry->argc++;
    }
}

/* ---- recording ---- */

static void commandlog_push(const struct shard *shard, struct commandlog_list *list,
                            struct commandlog_entry *entry) {
    link_push_front(&list->entries, &entry->link);
    list->count++;
    commandlog_trim_to(list, commandlog_max_len(shard->engine.config, entry->kind));
}

/* Frees the entries that those of all shards have displaced. IDs are consecutive in the server. */
static void commandlog_drop_displaced(struct commandlog_list *list, uint64_t newest_id, uint64_t count_max) {
    while (list->count != 0 &&
           CONTAINER_OF(list->entries.prev, struct commandlog_entry, link)->id + count_max <= newest_id)
        commandlog_trim_to(list, list->count - 1);
}

/* On the coordinator: adds the client's address and name and stores the entry. */
static void commandlog_store(struct shard *shard, struct commandlog_entry *entry) {
    const struct conn *conn = entry->to.conn;
    if (conn) {
        memcpy(entry->addr, conn->addr, sizeof entry->addr);
        if (conn->labels.name) {
            size_t bytes = strnlen(conn->labels.name, CONN_LOGGED_LABEL_BYTES);
            entry->name = mem_zalloc(bytes + 1);
            memcpy(entry->name, conn->labels.name, bytes);
        }
    }
    struct commandlog_list *list = &shard->commandlog->of[entry->kind];
    commandlog_drop_displaced(list, entry->id, commandlog_max_len(shard->engine.config, entry->kind));
    commandlog_push(shard, list, entry);
}

static void commandlog_on_entry(struct shard *shard, struct message *message) {
    commandlog_store(shard, CONTAINER_OF(message, struct commandlog_entry, message));
}

static void commandlog_add(struct shard *shard, struct commandlog_entry *entry) {
    entry->id = atomic_fetch_add_explicit(&shard->server->stats->next_commandlog_ids[entry->kind], 1,
                                          memory_order_relaxed);
    if (entry->to.coordinator == shard->index) {
        commandlog_store(shard, entry);
    } else {
        entry->message.run = commandlog_on_entry; /* I1 */
        entry->message.run_while_busy = shard_run_while_busy;
        shard_send(shard, entry->to.coordinator, &entry->message);
    }
}

static struct commandlog *commandlog_get_held(struct commandlog_held *held) {
    if (held->log == NULL)
        commandlog_init(held->log = mem_alloc_uncounted(sizeof *held->log));
    return held->log;
}

void commandlog_record(struct shard *shard, enum commandlog_kind kind, const struct request *r,
                       uint64_t value, const struct commandlog_args *args) {
    const struct config *config = shard->engine.config;
    if (!commandlog_applies(config, kind, r->command, value) || commandlog_max_len(config, kind) == 0)
        return;
    struct commandlog_entry *entry = mem_zalloc(sizeof *entry);
    entry->unix_s = shard->engine.now_ms / MS_PER_S;
    entry->value = value;
    entry->kind = kind;
    entry->to = r->to;
    commandlog_copy_args(entry, args != NULL ? *args : commandlog_args_of(config, r));
    if (shard->run->stats_undo != NULL)
        commandlog_push(shard, &commandlog_get_held(&shard->run->stats_undo->held)->of[kind], entry);
    else
        commandlog_add(shard, entry);
}

void commandlog_end_held(struct shard *shard, struct commandlog_held *held, bool is_kept) {
    if (LIKELY(held->log == NULL))
        return;
    for (unsigned kind = 0; is_kept && kind < COMMANDLOG_KINDS; kind++) {
        for (struct commandlog_list *list = &held->log->of[kind]; list->count != 0; list->count--) {
            struct link *oldest = list->entries.prev;
            link_remove(oldest);
            commandlog_add(shard, CONTAINER_OF(oldest, struct commandlog_entry, link));
        }
    }
    commandlog_deinit(held->log);
    mem_free(held->log);
}

ATTR_COLD static void commandlog_record_reply(struct shard *shard, const struct request *r,
                                              const struct buf *reply, size_t begin) {
    if (begin < reply->len && !(r->flags & REQUEST_IS_PART))
        commandlog_record(shard, COMMANDLOG_LARGE_REPLY, r, buf_span_size(buf_span_from(reply, begin)), NULL);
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
    LINK_FOR_EACH (const struct commandlog_entry, entry, &log->entries, link) {
        if (count == max)
            break;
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
