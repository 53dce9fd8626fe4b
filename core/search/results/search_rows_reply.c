/* search_rows_reply.c: writes the final rows. It can pause after any property, and after any item of a list.
 *
 *   RESP2   [total, then for each row: key, score, sort key, [name, value...]]
 *   RESP3   {attributes, format, results: [{id, score, sortkey, extra_attributes, values}...], total_results, warning}
 *
 * Each element of a row is optional, and only FT.SEARCH has keys. FT.TAGVALS replies with a set. FT.HYBRID has
 * one shape for both protocols: {total_results, results: [{name: value...}...], warnings, execution_time}. */
#include "core/search/results/search_rows_internal.h"

#include "core/base/time_units.h"

#include <stdio.h>

enum { REPLY_VALUE_WORK = 30, REPLY_NUMBER_WORK = 150, REPLY_BYTES_PER_WORK = 2 };

static void write_label(struct resp_out *out, const char *label) {
    if (out->proto >= 3)
        resp_simple(out, bytes_cstr(label));
}

static void write_value(struct search_value value, struct resp_out *out, struct budget *budget) {
    char scratch[NUM_DOUBLE_SHORT_MAX];
    budget_charge(budget, value.kind == SEARCH_VALUE_NUMBER ? REPLY_NUMBER_WORK : REPLY_VALUE_WORK);
    switch (value.kind) {
    case SEARCH_VALUE_ABSENT:
    case SEARCH_VALUE_NULL: resp_null(out); break;
    case SEARCH_VALUE_NUMBER:
    case SEARCH_VALUE_STRING: resp_bulk(out, search_value_text(value, scratch)); break;
    case SEARCH_VALUE_ARRAY:
        resp_array(out, value.len);
        for (uint32_t i = 0; i < value.len; i++)
            write_value(value.items[i], out, budget);
        break;
    }
}

static void write_sort_key(struct search_value value, struct resp_out *out) {
    if (value.kind == SEARCH_VALUE_NUMBER) {
        char text[NUM_DOUBLE_SHORT_MAX];
        resp_bulk(out, bytes_of(text, (size_t)snprintf(text, sizeof text, "#%.17g", value.number)));
    } else if (value.kind == SEARCH_VALUE_STRING) {
        char *text = resp_bulk_room(out, 1 + (size_t)value.len);
        if (text == NULL)
            return;
        text[0] = '$';
        bytes_copy_short(text + 1, bytes_of(value.text, value.len));
    } else {
        resp_null(out);
    }
}

static struct search_value optional_column(const struct search_row *row, int column) {
    return column >= 0 ? row->values[column] : (struct search_value){.kind = SEARCH_VALUE_ABSENT};
}

static size_t elements_per_row(const struct search_plan *plan) {
    return (size_t)((plan->command == SEARCH_COMMAND_SEARCH) + !(plan->flags & SEARCH_NOCONTENT) +
                    __builtin_popcount(plan->flags & (SEARCH_WITHSCORES | SEARCH_WITHSORTKEYS)));
}

static void begin_row(const struct search_plan *plan, const struct search_row *row, struct resp_out *out,
                      struct budget *budget) {
    if (out->proto >= 3 && plan->fusion == NULL)
        resp_map(out, elements_per_row(plan) + 1);
    if (plan->command == SEARCH_COMMAND_SEARCH) {
        write_label(out, "id");
        write_value(row->values[SEARCH_KEY_COLUMN], out, budget);
    }
    if (plan->flags & SEARCH_WITHSCORES) {
        write_label(out, "score");
        resp_double(out, optional_column(row, plan->score_column).number);
        budget_charge(budget, REPLY_NUMBER_WORK);
    }
    if (plan->flags & SEARCH_WITHSORTKEYS) {
        write_label(out, "sortkey");
        write_sort_key(optional_column(row, plan->sort_column), out);
        budget_charge(budget, REPLY_NUMBER_WORK);
    }
    if (plan->flags & SEARCH_NOCONTENT)
        return;
    uint32_t count = 0;
    if (plan->content_column >= 0)
        memcpy(&count, row->values[plan->content_column].text, sizeof count);
    for (unsigned i = 0; i < plan->shown_count; i++)
        count += row->values[plan->shown[i].column].kind != SEARCH_VALUE_ABSENT;
    if (plan->fusion == NULL)
        write_label(out, "extra_attributes");
    resp_map(out, count);
}

/* Writes the next property, or the next item of its list. */
static void write_property(struct search_rows *rows, struct resp_out *out, struct budget *budget) {
    const struct search_property *property = &rows->plan.shown[rows->reply.property_at];
    struct search_value value = rows->taken->values[property->column];
    if (value.kind == SEARCH_VALUE_ARRAY && value.len != 0) {
        if (rows->reply.item_at == 0) {
            resp_bulk(out, property->name);
            resp_array(out, value.len);
        }
        write_value(value.items[rows->reply.item_at++], out, budget);
        if (rows->reply.item_at < value.len)
            return;
    } else if (value.kind != SEARCH_VALUE_ABSENT) {
        resp_bulk(out, property->name);
        write_value(value, out, budget);
    }
    rows->reply.item_at = 0;
    rows->reply.property_at++;
}

static void end_row(const struct search_plan *plan, const struct search_row *row, struct resp_out *out) {
    struct search_value content = optional_column(row, plan->content_column);
    if (content.kind != SEARCH_VALUE_ABSENT)
        resp_raw(out, bytes_of(content.text + sizeof(uint32_t), content.len - sizeof(uint32_t)));
    if (out->proto >= 3 && plan->fusion == NULL) {
        RESP_SIMPLE_LIT(out, "values");
        resp_array(out, 0);
    }
}

static void write_next(struct search_rows *rows, struct resp_out *out, struct budget *budget) {
    if (rows->plan.command == SEARCH_COMMAND_TAGVALS) {
        write_value(search_tree_take_first(&rows->output, &rows->pool)->values[0], out, budget);
        rows->reply.rows_left--;
    } else if (rows->taken == NULL) {
        rows->taken = search_tree_take_first(&rows->output, &rows->pool);
        rows->reply.property_at = 0;
        begin_row(&rows->plan, rows->taken, out, budget);
    } else if (rows->reply.property_at < rows->plan.shown_count) {
        write_property(rows, out, budget);
    } else {
        end_row(&rows->plan, rows->taken, out);
        rows->taken = NULL;
        rows->reply.rows_left--;
    }
}

/* Begins a map of `pair_count` pairs and the profile, if there is one. In RESP2, the profile has no label. */
static void begin_outer(const struct search_rows *rows, size_t pair_count, struct resp_out *out) {
    if (out->proto >= 3)
        resp_map(out, pair_count + (rows->profile != NULL));
    else
        resp_array(out, 2 * pair_count + (rows->profile != NULL));
}

static void begin_reply(const struct search_rows *rows, struct resp_out *out) {
    if (rows->profile != NULL && rows->plan.fusion == NULL) {
        resp_map(out, out->proto >= 3 ? 2 : 1); /* in RESP2, the two values without labels */
        write_label(out, "Results");
    }
    if (rows->plan.command == SEARCH_COMMAND_TAGVALS) {
        resp_set(out, rows->reply.rows_left);
    } else if (rows->plan.fusion != NULL) {
        begin_outer(rows, 4, out);
        RESP_SIMPLE_LIT(out, "total_results");
        resp_int(out, (int64_t)rows->total);
        RESP_SIMPLE_LIT(out, "results");
        resp_array(out, rows->reply.rows_left);
    } else if (out->proto >= 3) {
        resp_map(out, 5);
        RESP_SIMPLE_LIT(out, "attributes");
        resp_array(out, 0);
        RESP_SIMPLE_LIT(out, "format");
        RESP_SIMPLE_LIT(out, "STRING");
        RESP_SIMPLE_LIT(out, "results");
        resp_array(out, rows->reply.rows_left);
    } else {
        resp_array(out, 1 + rows->reply.rows_left * elements_per_row(&rows->plan));
        resp_int(out, (int64_t)rows->total);
    }
}

static void end_reply(const struct search_rows *rows, struct resp_out *out) {
    if (rows->plan.fusion != NULL) {
        RESP_SIMPLE_LIT(out, "warnings");
        resp_array(out, 0);
        RESP_SIMPLE_LIT(out, "execution_time");
        resp_double(out, (double)(search_clock_ns(&rows->clock) - rows->begun_ns) / NS_PER_MS);
        return;
    }
    if (rows->plan.command == SEARCH_COMMAND_TAGVALS || out->proto < 3)
        return;
    RESP_SIMPLE_LIT(out, "total_results");
    resp_int(out, (int64_t)rows->total);
    RESP_SIMPLE_LIT(out, "warning");
    resp_array(out, 0);
}

bool search_rows_reply_step(struct search_rows *rows, uint64_t count_max, struct resp_out *out,
                            struct budget *budget) {
    rows->pool.budget = budget;
    if (rows->reply.is_at_profile)
        return search_profile_reply_step(rows->profile, &rows->plan, rows->begun_ns, out, budget);
    if (!rows->reply.is_begun) {
        rows->reply.is_begun = true;
        if (rows->reply.is_full && rows->output.count == 0)
            rows->total = 0;
        rows->reply.is_full = rows->output.count >= count_max;
        rows->reply.rows_left = rows->reply.is_full ? count_max : rows->output.count;
        begin_reply(rows, out);
    }
    while (rows->reply.rows_left != 0) {
        size_t len = out->buf->len;
        write_next(rows, out, budget);
        if (!budget_spend(budget, 5 + (int64_t)((out->buf->len - len) / REPLY_BYTES_PER_WORK)))
            return false;
    }
    end_reply(rows, out);
    rows->reply.is_begun = false;
    rows->reply.is_at_profile = rows->profile != NULL;
    if (rows->reply.is_at_profile)
        write_label(out, "Profile");
    return !rows->reply.is_at_profile;
}

bool search_rows_has_more(const struct search_rows *rows) {
    return rows->reply.is_full;
}
