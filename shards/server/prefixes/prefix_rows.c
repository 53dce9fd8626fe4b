/* prefix_rows.c: formats one row. */
#include "shards/server/prefixes/prefix_rows.h"

#include "shards/server/prefixes/prefix_groups.h"

#include <inttypes.h>

static const struct {
    const char *name, *percent;
} FIGURE_NAMES[PREFIX_FIGURE_COUNT] = {
    [PREFIX_KEYS] = {"keys", NULL},
    [PREFIX_BYTES] = {"bytes", NULL},
    [PREFIX_NO_TTL_BYTES] = {"no-ttl-bytes", "no-ttl-percent"},
    [PREFIX_IDLE_BYTES] = {"idle-bytes", "idle-percent"},
    [PREFIX_DEVICE_BYTES] = {"flash-bytes", NULL},
};

static void put_int_or_null(struct resp_out *out, const char *name, int64_t value, bool is_null) {
    resp_bulk_cstr(out, name);
    if (is_null)
        resp_null(out);
    else
        resp_int(out, value);
}

static int64_t rounded_percent(uint64_t part, uint64_t whole) {
    return whole != 0 ? (int64_t)((100 * part + whole / 2) / whole) : 0;
}

void prefix_rows_put_reply(const struct prefix_row *row, struct resp_out *out) {
    const uint64_t *of = row->counts.of;
    size_t mark = resp_defer(out), pairs = 0;
    if (row->pattern.len != 0) {
        resp_pair(out, "pattern", row->pattern);
        put_int_or_null(out, "db", row->db, row->db == PREFIX_ANY_DB);
        pairs += 2;
    }
    for (unsigned figure = 0; figure < PREFIX_FIGURE_COUNT; figure++, pairs++) {
        put_int_or_null(out, FIGURE_NAMES[figure].name, (int64_t)of[figure],
                        figure == PREFIX_DEVICE_BYTES && row->is_device_hidden);
        if (FIGURE_NAMES[figure].percent != NULL) {
            resp_pair_int(out, FIGURE_NAMES[figure].percent, rounded_percent(of[figure], of[PREFIX_BYTES]));
            pairs++;
        }
    }
    resp_defer_map(out, mark, pairs);
}

static void put_json_pattern(struct bytes pattern, struct buf *json) {
    struct buf quoted = {0};
    buf_put_quoted(&quoted, pattern);
    BUF_PUT_LIT(json, "\"pattern\":\"");
    for (size_t i = 1; i < quoted.len - 1; i++) {
        if (quoted.ptr[i] == '"' || quoted.ptr[i] == '\\')
            buf_put_char(json, '\\');
        buf_put_char(json, quoted.ptr[i]);
    }
    BUF_PUT_LIT(json, "\",");
    buf_deinit(&quoted);
}

void prefix_rows_put_json(const struct prefix_row *row, struct buf *json) {
    buf_put_char(json, '{');
    if (row->pattern.len != 0)
        put_json_pattern(row->pattern, json);
    if (row->db != PREFIX_ANY_DB)
        buf_printf(json, "\"db\":%d,", row->db);
    for (unsigned figure = 0; figure < PREFIX_FIGURE_COUNT; figure++)
        buf_printf(json, "%s\"%s\":%" PRIu64, figure != 0 ? "," : "", FIGURE_NAMES[figure].name,
                   row->counts.of[figure]);
    buf_put_char(json, '}');
}
