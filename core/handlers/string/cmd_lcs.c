/* cmd_lcs.c: LCS, the longest common subsequence of two strings.
 *
 * Standard dynamic programming: len[i][j] is the LCS length of the first i bytes of a and the first j bytes of b.
 * The result is recovered by backtracking from the end. Ties step along b, which selects the same subsequence as
 * Redis.
 *
 * IDX reports runs of matches from last to first. A run ends when the path leaves the diagonal or reaches the start
 * of either string. As in Redis, a match that is not contiguous with the open run ends it without starting a new
 * one.
 *
 * Cost: O(a.len * b.len) time and memory. The table is limited to proto-max-bulk-len bytes.
 *
 * The table has four bytes for each pair of characters, which is 400 MB for two strings of 10,000 bytes. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/clients.h"
#include "core/exec/databases.h"
#include "core/handlers/cmd_memory.h"
#include "core/handlers/opts.h"

#include <stdckdint.h>

enum {
    LCS_IDX = OPT_OWN,
    LCS_LEN = OPT_OWN << 1,
    LCS_MINMATCHLEN = OPT_OWN << 2,
    LCS_WITHMATCHLEN = OPT_OWN << 3
};

enum { CELL_WORK = 2 }; /* estimated nanoseconds */

struct lcs {
    struct bytes a;
    struct bytes b;
    uint32_t *len; /* (a.len + 1) rows of (b.len + 1) cells */
};

static uint32_t *cell(const struct lcs *l, size_t i, size_t j) {
    return &l->len[i * (l->b.len + 1) + j];
}

/* Returns false if the command must stop. */
static bool fill(struct exec *x, struct lcs *l) {
    for (size_t j = 0; j <= l->b.len; j++)
        *cell(l, 0, j) = 0;
    for (size_t i = 1; i <= l->a.len; i++) {
        if (!exec_spend(x, CELL_WORK * (int64_t)(l->b.len + 1)))
            return false;
        uint32_t *row = cell(l, i, 0);
        const uint32_t *above = cell(l, i - 1, 0);
        row[0] = 0;
        for (size_t j = 1; j <= l->b.len; j++) {
            if (l->a.ptr[i - 1] == l->b.ptr[j - 1])
                row[j] = above[j - 1] + 1;
            else
                row[j] = MAX_OF(above[j], row[j - 1]);
        }
    }
    return true;
}

/* A run of matching bytes, as inclusive offsets. */
struct run {
    size_t a_first, a_last;
    size_t b_first, b_last;
    bool is_open;
};

static void reply_run(struct exec *x, const struct run *run, bool with_len) {
    resp_array(x->out, with_len ? 3 : 2);
    resp_array(x->out, 2);
    resp_int(x->out, (int64_t)run->a_first);
    resp_int(x->out, (int64_t)run->a_last);
    resp_array(x->out, 2);
    resp_int(x->out, (int64_t)run->b_first);
    resp_int(x->out, (int64_t)run->b_last);
    if (with_len)
        resp_int(x->out, (int64_t)(run->a_last - run->a_first + 1));
}

/* Extends the run with the match of a[i - 1] and b[j - 1]. Returns true if the run is complete. */
static bool run_add(struct run *run, size_t i, size_t j) {
    if (!run->is_open) {
        *run = (struct run){i - 1, i - 1, j - 1, j - 1, true};
    } else if (run->a_first == i && run->b_first == j) {
        run->a_first--;
        run->b_first--;
    } else {
        return true;
    }
    return run->a_first == 0 || run->b_first == 0;
}

/* Backtracks through the filled table. Replies with the runs if with_runs, and writes the subsequence to `text`
 * unless it is NULL. */
static void backtrack(struct exec *x, const struct lcs *l, bool with_runs, bool with_len, int64_t min_len,
                      char *text) {
    size_t mark = resp_defer(x->out);
    size_t count = 0;
    size_t at = *cell(l, l->a.len, l->b.len);
    struct run run = {.is_open = false};
    for (size_t i = l->a.len, j = l->b.len; i > 0 && j > 0;) {
        bool is_complete;
        if (l->a.ptr[i - 1] == l->b.ptr[j - 1]) {
            if (text != NULL)
                text[--at] = l->a.ptr[i - 1];
            is_complete = run_add(&run, i, j);
            i--;
            j--;
        } else {
            is_complete = run.is_open;
            if (*cell(l, i - 1, j) > *cell(l, i, j - 1))
                i--;
            else
                j--;
        }
        if (!is_complete)
            continue;
        if (with_runs && (int64_t)(run.a_last - run.a_first + 1) >= min_len) {
            reply_run(x, &run, with_len);
            count++;
        }
        run.is_open = false;
    }
    if (with_runs)
        resp_defer_array(x->out, mark, count);
}

static void reply_lcs(struct exec *x, struct lcs *l, uint32_t seen, int64_t min_len) {
    if (!fill(x, l))
        return;
    uint32_t len = *cell(l, l->a.len, l->b.len);
    if (seen & LCS_IDX) {
        resp_map(x->out, 2);
        resp_bulk_cstr(x->out, "matches");
        backtrack(x, l, true, (seen & LCS_WITHMATCHLEN) != 0, min_len, NULL);
        resp_bulk_cstr(x->out, "len");
        resp_int(x->out, len);
    } else if (seen & LCS_LEN) {
        resp_int(x->out, len);
    } else {
        backtrack(x, l, false, false, 0, resp_bulk_room(x->out, len));
    }
}

/* Allocates the table. Returns false after replying with an error. */
static bool make_table(struct exec *x, struct lcs *l) {
    size_t cells;
    size_t bytes;
    if (l->a.len >= UINT32_MAX - 1 || l->b.len >= UINT32_MAX - 1) {
        resp_error(x->out, BYTES_LIT("ERR String too long for LCS"));
        return false;
    }
    if (ckd_mul(&cells, l->a.len + 1, l->b.len + 1) || ckd_mul(&bytes, cells, sizeof(*l->len)) ||
        bytes > config_clients(x->engine->config)->proto_max_bulk_len) {
        resp_error(x->out, BYTES_LIT("ERR Insufficient memory, transient memory for LCS exceeds "
                                     "proto-max-bulk-len"));
        return false;
    }
    /* A full server must still serve reads, so the table is refused only if it is larger than maxmemory itself. */
    if (bytes > databases_limit_bytes(x->engine, x->db) && !cmd_memory_fits_limit(x, bytes, 0)) {
        resp_error(x->out, BYTES_LIT("ERR Insufficient memory, transient memory for LCS exceeds maxmemory"));
        return false;
    }
    l->len = mem_try_alloc(bytes);
    if (l->len == NULL)
        resp_error(x->out, BYTES_LIT("ERR Insufficient memory, failed allocating transient memory for LCS"));
    return l->len != NULL;
}

/* LCS key1 key2 [LEN] [IDX] [MINMATCHLEN len] [WITHMATCHLEN] */
void cmd_lcs(struct exec *x) {
    static const struct opt options[] = {
        {"idx", LCS_IDX, 0, false},
        {"len", LCS_LEN, 0, false},
        {"minmatchlen", LCS_MINMATCHLEN, 0, true},
        {"withmatchlen", LCS_WITHMATCHLEN, 0, false},
    };
    struct key_view a;
    struct key_view b;
    struct opts opts;
    int64_t min_len = 0;
    bool has_a = key_open_read(x, x->argv[1], &a);
    bool has_b = key_open_read(x, x->argv[2], &b);
    if ((has_a && entry_type(a.entry) != VALUE_STRING) || (has_b && entry_type(b.entry) != VALUE_STRING)) {
        resp_error(x->out, BYTES_LIT("ERR The specified keys must contain string values"));
        return;
    }
    bool is_parsed = opts_parse(x, 3, options, COUNT_OF(options), &opts);
    for (int at = 0; opts_next_value(x, &opts, LCS_MINMATCHLEN, &at);)
        if (!cmd_arg_int(x, at, &min_len))
            return;
    if (!is_parsed) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    if ((opts.seen & LCS_IDX) && (opts.seen & LCS_LEN)) {
        resp_error(x->out, BYTES_LIT("ERR If you want both the length and indexes, please just use IDX."));
        return;
    }
    char scratch_a[NUM_INT_TEXT_MAX];
    char scratch_b[NUM_INT_TEXT_MAX];
    struct lcs l = {.a = has_a ? str_view(a.entry, scratch_a) : BYTES_NONE,
                    .b = has_b ? str_view(b.entry, scratch_b) : BYTES_NONE};
    if (!make_table(x, &l))
        return;
    reply_lcs(x, &l, opts.seen, min_len);
    mem_free(l.len);
}
