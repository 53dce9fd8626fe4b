/* prefix_reply.c: the reply is a map of `idle-seconds`, `total`, `groups` and `rest`.
 *
 *   I1  The rows that are shown and the rest add up to the total. */
#include "shards/server/prefixes/prefix_reply.h"

#include "core/base/mem.h"

#include <inttypes.h>
#include <stdlib.h>

enum {
    PAGE_ROWS_MAX = 20,
    REPLY_ROW_WORK = 600,
};

struct ranked_group {
    struct prefix_counts counts;
    unsigned group;
};

struct prefix_reply {
    struct prefix_reply_options options;
    bool is_ranked;
    size_t row_count, written_count;
    struct ranked_group groups[]; /* PREFIX_REST, and then the others: by number, or with is_ranked by size */
};

struct prefix_reply *prefix_reply_new(const struct prefix_reply_options *options) {
    struct prefix_reply *reply = mem_zalloc(sizeof *reply + options->groups->count * sizeof reply->groups[0]);
    reply->options = *options;
    for (unsigned group = 0; group < options->groups->count; group++)
        reply->groups[group].group = group;
    return reply;
}

void prefix_reply_free(struct prefix_reply *reply) {
    mem_free(reply);
}

void prefix_reply_add(struct prefix_reply *reply, const struct prefix_counts *counts) {
    dcheck(!reply->is_ranked);
    for (unsigned group = 0; group < reply->options.groups->count; group++)
        prefix_counts_add(&reply->groups[group].counts, &counts[group]);
}

static int compare_ranked(const void *left, const void *right) {
    const struct ranked_group *a = left, *b = right;
    uint64_t a_weight = prefix_counts_weight(&a->counts), b_weight = prefix_counts_weight(&b->counts);
    return a_weight != b_weight ? (a_weight < b_weight ? 1 : -1) : (int)a->group - (int)b->group;
}

static void rank_groups(struct prefix_reply *reply) {
    size_t count = reply->options.groups->count - 1;
    qsort(reply->groups + 1, count, sizeof reply->groups[0], compare_ranked);
    while (count != 0 && reply->groups[count].counts.of[PREFIX_KEYS] == 0 && !reply->options.shows_empty)
        count--;
    reply->row_count = MIN_OF(count, reply->options.rows_max);
    reply->is_ranked = true;
}

/* The sum of all keys but those of the first `shown_count` rows (I1). With 0 it is the total. */
static struct prefix_row row_of_rest(const struct prefix_reply *reply, size_t shown_count) {
    struct prefix_row row = {.db = PREFIX_ANY_DB,
                             .counts = reply->groups[PREFIX_REST].counts,
                             .is_device_hidden = reply->options.is_device_hidden};
    for (size_t i = 1 + shown_count; i < reply->options.groups->count; i++)
        prefix_counts_add(&row.counts, &reply->groups[i].counts);
    return row;
}

/* The row borrows `pattern`, which is overwritten. */
static struct prefix_row row_at(const struct prefix_reply *reply, size_t rank, struct buf *pattern) {
    const struct prefix_groups *groups = reply->options.groups;
    const struct ranked_group *ranked = &reply->groups[1 + rank];
    buf_clear(pattern, SIZE_MAX);
    int db = groups->describe(groups, ranked->group, pattern);
    return (struct prefix_row){buf_bytes(pattern), db != PREFIX_ANY_DB ? db : reply->options.db,
                               ranked->counts, reply->options.is_device_hidden};
}

static void put_rest(const struct prefix_reply *reply, const char *name, size_t shown_count,
                     struct resp_out *out) {
    struct prefix_row row = row_of_rest(reply, shown_count);
    resp_bulk_cstr(out, name);
    prefix_rows_put_reply(&row, out);
}

bool prefix_reply_step(struct prefix_reply *reply, struct resp_out *out, struct budget *budget) {
    if (!reply->is_ranked) {
        rank_groups(reply);
        resp_map(out, 4);
        resp_pair_int(out, "idle-seconds", reply->options.idle_seconds);
        put_rest(reply, "total", 0, out);
        resp_bulk_cstr(out, "groups");
        resp_array(out, reply->row_count);
    }
    struct buf pattern = {0};
    for (bool has_budget = true; has_budget && reply->written_count < reply->row_count;) {
        struct prefix_row row = row_at(reply, reply->written_count++, &pattern);
        prefix_rows_put_reply(&row, out);
        has_budget = budget_spend(budget, REPLY_ROW_WORK + (int64_t)pattern.len);
    }
    buf_deinit(&pattern);
    if (reply->written_count < reply->row_count)
        return false;
    put_rest(reply, "rest", reply->row_count, out);
    return true;
}

void prefix_reply_put_json(const struct prefix_reply *reply, struct buf *json) {
    size_t count = MIN_OF(reply->row_count, (size_t)PAGE_ROWS_MAX);
    struct prefix_row total = row_of_rest(reply, 0), rest = row_of_rest(reply, count);
    buf_printf(json, "{\"idle-seconds\":%" PRId64, reply->options.idle_seconds);
    if (reply->options.db != PREFIX_ANY_DB)
        buf_printf(json, ",\"db\":%d", reply->options.db);
    BUF_PUT_LIT(json, ",\"total\":");
    prefix_rows_put_json(&total, json);
    BUF_PUT_LIT(json, ",\"rest\":");
    prefix_rows_put_json(&rest, json);
    BUF_PUT_LIT(json, ",\"groups\":[");
    struct buf pattern = {0};
    for (size_t rank = 0; rank < count; rank++) {
        struct prefix_row row = row_at(reply, rank, &pattern);
        if (rank != 0)
            buf_put_char(json, ',');
        prefix_rows_put_json(&row, json);
    }
    buf_deinit(&pattern);
    BUF_PUT_LIT(json, "]}");
}
