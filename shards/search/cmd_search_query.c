/* cmd_search_query.c: FT.SEARCH, FT.AGGREGATE, FT.TAGVALS and FT.CURSOR.
 *
 * A cursor of another user or index is reported as missing, so that the error does not confirm a guessed ID. */
#include "core/handlers/cmd.h"
#include "core/search/catalog/search_catalog.h"
#include "core/search/schema/search_args.h"
#include "shards/runtime/shard.h"
#include "shards/search/search_indexing.h"
#include "shards/search/search_run.h"

#include <inttypes.h>

void cmd_ft_search(struct exec *x) {
    search_run_query(x, SEARCH_COMMAND_SEARCH);
}

void cmd_ft_aggregate(struct exec *x) {
    search_run_query(x, SEARCH_COMMAND_AGGREGATE);
}

void cmd_ft_tagvals(struct exec *x) {
    search_run_query(x, SEARCH_COMMAND_TAGVALS);
}

/* Fills in what search_cursor_take looks for. Returns false after replying with an error. */
static bool parse_cursor(struct exec *x, struct search_cursor *cursor_out) {
    struct shard *shard = x->host;
    *cursor_out = (struct search_cursor){.user = acl_enforce_version(shard, shard->current)};
    int64_t id;
    if (!num_parse_int(x->argv[3], &id)) {
        resp_error(x->out, BYTES_LIT("Bad cursor ID"));
        return false;
    }
    cursor_out->id = (uint64_t)id;
    struct buf why = {0};
    const struct search_handle *handle = search_catalog_find(x->engine, x->db, x->argv[2], &why);
    if (handle != NULL) {
        cursor_out->index_id = search_catalog_id(handle);
        search_indexing_report_use(shard, handle);
    } else {
        resp_error(x->out, buf_bytes(&why));
    }
    buf_deinit(&why);
    return handle != NULL;
}

/* As in Redis, COUNT also applies to later reads, 0 leaves it as it is, and a negative one reads all rows. */
void cmd_ft_cursor_read(struct exec *x) {
    struct search_cursor cursor;
    int64_t count = 0;
    if (!parse_cursor(x, &cursor))
        return;
    if (x->argc > 5 && !bytes_is_word(x->argv[4], "count")) {
        resp_errorf(x->out, "Unknown argument `%.*s`", SEARCH_SHOWN(x->argv[4]));
    } else if (x->argc > 5 && !num_parse_int(x->argv[5], &count)) {
        resp_errorf(x->out, "Bad value for COUNT: `%.*s`", SEARCH_SHOWN(x->argv[5]));
    } else if (!search_cursor_take(x->host, &cursor)) {
        resp_errorf(x->out, "Cursor not found, id: %" PRId64, (int64_t)cursor.id);
    } else {
        cursor.count = count != 0 ? (uint64_t)count : cursor.count;
        search_run_cursor(x, &cursor);
    }
}

/* As in Redis, the cursor's ID is ignored. */
void cmd_ft_cursor_gc(struct exec *x) {
    struct search_cursor cursor;
    if (parse_cursor(x, &cursor))
        resp_int(x->out, (int64_t)search_cursor_collect(x->host, &cursor));
}

void cmd_ft_cursor_del(struct exec *x) {
    struct search_cursor cursor;
    if (!parse_cursor(x, &cursor))
        return;
    if (!search_cursor_take(x->host, &cursor)) {
        resp_error(x->out, BYTES_LIT("Cursor does not exist"));
        return;
    }
    search_rows_free(cursor.rows);
    resp_ok(x->out);
}
