/* repl_state_file.c: the format of the replication state that a clean shutdown leaves beside the AOF. */
#include "shards/replication/role/repl_state_file.h"

#include "cluster/replication/repl_names.h"
#include "core/config/sections/process.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/replica/replica_load.h"
#include "shards/replication/replica/replica_state.h"

enum { SAVED_LEVELS_MAX = 9 };
_Static_assert((int)REPL_LEVEL_COUNT <= SAVED_LEVELS_MAX, "the file has room for every level");

/* The start of the state. The bytes of the unapplied writes and of the backlog follow it. */
struct saved_state {
    uint32_t format;       /* sizeof(struct saved_state) */
    uint32_t names_digest; /* of the new names that the backlog may have (repl_names.h) */
    char id[RUN_ID_CHARS];
    int64_t start;
    int64_t db;
    uint64_t unapplied_bytes;
    int64_t level_end[SAVED_LEVELS_MAX], excluded_end[SAVED_LEVELS_MAX];
};

void repl_state_file__encode(const struct server *server, int64_t start, struct bytes unapplied,
                             struct buf *out) {
    struct repl_backlog *backlog = &server->repl.history->backlog;
    struct saved_state state = {.format = sizeof state,
                                .names_digest = repl_names_digest(&server->shards[0]->engine),
                                .start = start,
                                .db = backlog->db,
                                .unapplied_bytes = unapplied.len};
    memcpy(state.id, server->repl.history->id, sizeof state.id);
    memcpy(state.level_end, backlog->level_end, sizeof backlog->level_end);
    memcpy(state.excluded_end, backlog->excluded_end, sizeof backlog->excluded_end);
    buf_put(out, &state, sizeof state);
    buf_put_bytes(out, unapplied);
    if (start != backlog->end)
        (void)repl_backlog_read(backlog, start, SIZE_MAX, out);
}

static void adopt_unapplied(struct server *server, struct bytes saved) {
    struct buf commands = {0};
    buf_put_bytes(&commands, saved);
    replica_unapplied_take(&server->repl.replica->unapplied, &commands, server->repl.history->backlog.end);
}

bool repl_state_file__adopt_position(struct server *server, const char *id, int64_t offset, int64_t db,
                                     struct bytes unapplied) {
    if (id[0] == '\0' || offset < 0 || offset > INT64_MAX / 2 || db < 0 ||
        db >= config_process(server->config)->databases)
        return false;
    replica_load_adopt_history(server, id, offset, (int)db);
    adopt_unapplied(server, unapplied);
    return true;
}

bool repl_state_file__adopt(struct server *server, struct bytes data) {
    struct repl_backlog *backlog = &server->repl.history->backlog;
    struct saved_state state;
    if (data.len < sizeof state)
        return false;
    memcpy(&state, data.ptr, sizeof state);
    data = bytes_of(data.ptr + sizeof state, data.len - sizeof state);
    if (state.format != sizeof state || state.unapplied_bytes > data.len ||
        !repl_state_file__adopt_position(server, state.id, state.start, state.db, BYTES_NONE))
        return false;
    repl_backlog_append(backlog,
                        bytes_of(data.ptr + state.unapplied_bytes, data.len - state.unapplied_bytes));
    adopt_unapplied(server, bytes_of(data.ptr, state.unapplied_bytes));
    backlog->write_end = backlog->end;
    if (state.names_digest != repl_names_digest(&server->shards[0]->engine))
        repl_backlog_trim(backlog, backlog->end);
    memcpy(backlog->level_end, state.level_end, sizeof backlog->level_end);
    memcpy(backlog->excluded_end, state.excluded_end, sizeof backlog->excluded_end);
    return true;
}
