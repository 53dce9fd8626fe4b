/* repl_history.c: changes of the replication ID. repl_history.h explains them. */
#include "shards/replication/history/repl_history.h"

#include "core/base/mem.h"

#include <strings.h>

void repl_history_init(struct server *server) {
    struct repl_history *history = server->repl.history =
        mem_zalloc_aligned(sizeof *history, CACHE_LINE_BYTES);
    history->previous_id_end = -1;
    server_make_id(history->id);
}

void repl_history_deinit(struct server *server) {
    repl_backlog_clear(&server->repl.history->backlog);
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

void repl_history_retire_id(struct repl_history *history) {
    memcpy(history->previous_id, history->id, sizeof history->id);
    history->previous_id_end = history->is_active ? history->backlog.end + 1 : -1;
}

bool repl_history_is_known(const struct repl_history *history, const char *id, int64_t first_byte) {
    return strcasecmp(id, history->id) == 0 ||
           (strcasecmp(id, history->previous_id) == 0 && first_byte <= history->previous_id_end);
}
