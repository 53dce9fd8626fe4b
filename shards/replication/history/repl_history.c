/* repl_history.c: changes of the replication ID. repl_history.h explains them.
 *
 * After a crash, only two kinds of replica can continue without a full sync: one without the AOF whose dbfilename is
 * still the snapshot that it has received, and one with the AOF that had unapplied writes and had applied nothing
 * since its last tick. */
#include "shards/replication/history/repl_history.h"

#include "core/base/mem.h"
#include "shards/replication/history/repl_counters.h"

#include <strings.h>

enum { SIGNATURE_AT = RUN_ID_CHARS - REPL_SIGNATURE_CHARS };

void repl_history_init(struct server *server) {
    struct repl_history *history = server->repl.history =
        mem_zalloc_aligned(sizeof *history, CACHE_LINE_BYTES);
    history->previous_id_end = -1;
    server_make_id(history->id);
    memcpy(history->signature, history->id + SIGNATURE_AT, REPL_SIGNATURE_CHARS);
}

void repl_history_deinit(struct server *server) {
    repl_backlog_clear(&server->repl.history->backlog);
    buf_deinit(&server->repl.history->slot_record);
    mem_free(server->repl.history);
}

void repl_history_adopt(struct repl_history *history, const char *id, int64_t offset, int db) {
    repl_backlog_clear(&history->backlog);
    history->backlog = (struct repl_backlog){.start = offset, .end = offset, .write_end = offset, .db = db};
    history->is_active = true;
    history->adoptions++;
    history->previous_id_end = -1;
    history->versions = (struct repl_versions){0};
    memcpy(history->id, id, RUN_ID_CHARS);
}

void repl_history_make_id(struct repl_history *history) {
    server_make_id(history->id);
    memcpy(history->id + SIGNATURE_AT, history->signature,
           REPL_SIGNATURE_CHARS); /* I4: it stays recognisable */
}

void repl_history_vary_id(struct repl_history *history) {
    char random_id[RUN_ID_CHARS + 1];
    server_make_id(random_id);
    memcpy(history->id, random_id, SIGNATURE_AT);
}

bool repl_history_has_made(const struct repl_history *history, const char *id) {
    return strlen(id) == RUN_ID_CHARS &&
           strncasecmp(id + SIGNATURE_AT, history->signature, REPL_SIGNATURE_CHARS) == 0;
}

void repl_history_retire_id(struct repl_history *history) {
    memcpy(history->previous_id, history->id, sizeof history->id);
    history->previous_id_end = history->is_active ? history->backlog.end + 1 : -1;
}

bool repl_history_is_known(const struct repl_history *history, const char *id, int64_t first_byte) {
    return strcasecmp(id, history->id) == 0 ||
           (strcasecmp(id, history->previous_id) == 0 && first_byte <= history->previous_id_end);
}

void repl_history_add_apply_errors(struct server *server, uint64_t count) {
    server->repl.history->apply_errors += count;
    server_counters(server)[COUNTER_repl_apply_errors] += count;
}

void repl_history_clear_conflicts(struct repl_history *history) {
    atomic_store(&history->name_conflicts, 0);
    history->earlier_name_conflicts = 0;
}

void repl_history_age_conflicts(struct repl_history *history, int64_t now_ms, int64_t period_ms) {
    if (now_ms - history->conflict_period_ms < period_ms)
        return;
    history->conflict_period_ms = now_ms;
    history->earlier_name_conflicts = atomic_exchange(&history->name_conflicts, 0);
}

void repl_history_keep_slot_record(struct repl_history *history, struct bytes text) {
    history->slot_record.len = 0;
    buf_put_bytes(&history->slot_record, text);
}

void repl_history_append_notice(struct repl_history *history, const char *prefix, struct bytes text) {
    struct buf command = {0};
    buf_printf(&command, "*3\r\n$8\r\nREPLCONF\r\n$4\r\ncapa\r\n$%zu\r\n%s", strlen(prefix) + text.len,
               prefix);
    buf_put_bytes(&command, text);
    BUF_PUT_LIT(&command, "\r\n");
    repl_backlog_append(&history->backlog, buf_bytes(&command));
    buf_deinit(&command);
}
