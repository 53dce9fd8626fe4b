/* cmd_bit.c: SETBIT, GETBIT, BITCOUNT, BITPOS, BITRANGEINTARRAY and BITOP.
 *
 * Offsets are limited to proto-max-bulk-len bytes, so that a mistaken offset cannot allocate gigabytes. A SETBIT
 * that neither changes the bit nor extends the string is not propagated.
 *
 * A BITOP into a new key pays for the page faults of its result. Mapping those pages in advance gains nothing. */
#include "core/handlers/string/cmd_bit.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/ds/bitops.h"
#include "core/handlers/cmd_memory.h"
#include "core/handlers/opts.h"

bool cmd_bit_offset(struct exec *x, int i, unsigned width, uint64_t *offset_out) {
    struct bytes text = x->argv[i];
    bool is_counted = width != 0 && text.len > 0 && text.ptr[0] == '#'; /* offset in fields, not bits */
    int64_t offset;
    *offset_out = 0;
    if (is_counted)
        text = bytes_of(text.ptr + 1, text.len - 1);
    bool ok = num_parse_int(text, &offset) && (!is_counted || num_mul(offset, width, &offset)) && offset >= 0;
    if (!ok || (uint64_t)offset / 8 >= exec_string_bytes_max(x)) {
        resp_err(x->out, REPLY_ERR_BIT_OFFSET);
        return false;
    }
    *offset_out = (uint64_t)offset;
    return true;
}

char *cmd_bit_open(struct key_view *kv, struct bytes key, struct exec *x, uint64_t last_bit, bool *grew_out) {
    size_t need = (size_t)(last_bit / 8) + 1;
    *grew_out = false;
    bool exists = key_open_write(x, key, kv);
    if (!key_check_type(kv, VALUE_STRING))
        return NULL;
    size_t old_len = exists ? str_len(kv->entry) : 0;
    if (need > old_len && !cmd_memory_may_resize(kv, need))
        return NULL;
    char *bits = cmd_str_extend(kv, need);
    *grew_out = bits != NULL && need > old_len;
    return bits;
}

/* SETBIT key offset value */
void cmd_setbit(struct exec *x) {
    struct key_view kv;
    uint64_t offset;
    int64_t bit;
    bool grew;
    if (!cmd_bit_offset(x, 2, 0, &offset) || !cmd_arg_int_or(x, 3, &bit, REPLY_ERR_BIT_VALUE))
        return;
    if (bit != 0 && bit != 1) {
        resp_err(x->out, REPLY_ERR_BIT_VALUE);
        return;
    }
    char *bits = cmd_bit_open(&kv, x->argv[1], x, offset, &grew);
    if (bits == NULL)
        return;
    uint64_t old = bitops_get(bytes_of(bits, (size_t)(offset / 8) + 1), offset, 1);
    if (grew || old != (uint64_t)bit) {
        str_prepare_write(kv.entry, (size_t)(offset / 8), 1);
        bitops_set(bits, offset, 1, (uint64_t)bit);
        effect_put_verbatim(&kv);
        exec_event(&kv, EVENT_STRING, "setbit");
    }
    resp_int(x->out, (int64_t)old);
}

/* GETBIT key offset */
void cmd_getbit(struct exec *x) {
    struct key_view kv;
    uint64_t offset;
    if (!cmd_bit_offset(x, 2, 0, &offset))
        return;
    if (!key_open_read(x, x->argv[1], &kv)) {
        resp_int(x->out, 0);
        return;
    }
    if (!key_check_type(&kv, VALUE_STRING))
        return;
    char scratch[NUM_INT_TEXT_MAX];
    resp_int(x->out, (int64_t)bitops_get(str_view(kv.entry, scratch), offset, 1));
}

/* ---- ranges ---- */

/* Parses an optional BYTE (default) or BIT at argv[i] into bits per unit. Returns false after replying with an
 * error. */
static bool read_unit(struct exec *x, int i, int64_t *unit_out) {
    *unit_out = 8;
    if (i >= x->argc || bytes_is_word(x->argv[i], "byte"))
        return true;
    if (bytes_is_word(x->argv[i], "bit")) {
        *unit_out = 1;
        return true;
    }
    resp_err(x->out, REPLY_ERR_SYNTAX);
    return false;
}

/* Converts a range in units of `unit` bits to inclusive bit offsets in `s`. Returns false if it is empty. */
static bool range_bits(struct bytes s, int64_t unit, int64_t start, int64_t end, uint64_t *first_out,
                       uint64_t *last_out) {
    int64_t total = (int64_t)s.len * 8 / unit;
    *first_out = *last_out = 0;
    if (start < 0)
        start = start < -total ? 0 : start + total;
    if (end < 0)
        end = end < -total ? 0 : end + total;
    end = MIN_OF(end, total - 1);
    if (start > end)
        return false;
    *first_out = (uint64_t)(start * unit);
    *last_out = (uint64_t)(end * unit + unit - 1);
    return true;
}

/* True for a range that BITCOUNT takes for empty, even if both ends clamp to 0. */
static bool is_backwards(int64_t start, int64_t end) {
    return start < 0 && end < 0 && start > end;
}

/* BITCOUNT key [start [end [BYTE | BIT]]]. Only Valkey allows a start without an end. */
void cmd_bitcount(struct exec *x) {
    struct key_view kv;
    int64_t start = 0;
    int64_t end = -1;
    int64_t unit;
    if (x->argc > 5) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    if ((x->argc > 2 && !cmd_arg_int(x, 2, &start)) || (x->argc > 3 && !cmd_arg_int(x, 3, &end)))
        return;
    if (!read_unit(x, 4, &unit))
        return;
    if (!key_open_read(x, x->argv[1], &kv)) {
        resp_int(x->out, 0);
        return;
    }
    if (!key_check_type(&kv, VALUE_STRING))
        return;
    char scratch[NUM_INT_TEXT_MAX];
    struct bytes s = str_view(kv.entry, scratch);
    uint64_t first;
    uint64_t last;
    if (is_backwards(start, end) || !range_bits(s, unit, start, end, &first, &last))
        resp_int(x->out, 0);
    else
        resp_int(x->out, (int64_t)bitops_count(s, first, last));
}

/* BITPOS key bit [start [end [BYTE | BIT]]] */
void cmd_bitpos(struct exec *x) {
    struct key_view kv;
    int64_t bit;
    int64_t start = 0;
    int64_t end = -1;
    int64_t unit;
    if (!cmd_arg_int(x, 2, &bit))
        return;
    if (bit != 0 && bit != 1) {
        resp_err(x->out, REPLY_ERR_BIT_ARGUMENT);
        return;
    }
    if (x->argc > 6) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    if ((x->argc > 3 && !cmd_arg_int(x, 3, &start)) || !read_unit(x, 5, &unit) ||
        (x->argc > 4 && !cmd_arg_int(x, 4, &end)))
        return;
    if (!key_open_read(x, x->argv[1], &kv)) {
        resp_int(x->out, bit ? -1 : 0);
        return;
    }
    if (!key_check_type(&kv, VALUE_STRING))
        return;
    char scratch[NUM_INT_TEXT_MAX];
    struct bytes s = str_view(kv.entry, scratch);
    uint64_t first;
    uint64_t last;
    int64_t found = -1;
    if (range_bits(s, unit, start, end, &first, &last)) {
        found = bitops_find(s, bit != 0, first, last);
        if (found < 0 && bit == 0 && x->argc < 5)
            found = (int64_t)s.len * 8; /* without an end argument, the string is zero-padded */
    }
    resp_int(x->out, found);
}

/* ---- BITRANGEINTARRAY ---- */

struct bit_listing {
    int64_t unit;  /* bits per unit of the range */
    int64_t limit; /* offsets; the reply also has the rest of the last one's unit */
    bool bit;
};

/* Parses the options from argv[4] on. Returns false after replying with an error. */
static bool read_listing(struct exec *x, struct bit_listing *listing_out) {
    *listing_out = (struct bit_listing){.unit = 8, .limit = INT64_MAX, .bit = true};
    for (int i = 4; i < x->argc; i++) {
        if (bytes_is_word(x->argv[i], "zeros")) {
            listing_out->bit = false;
        } else if (bytes_is_word(x->argv[i], "limit") && i + 1 < x->argc) {
            if (!cmd_arg_int(x, ++i, &listing_out->limit) ||
                !cmd_require(x, listing_out->limit >= 0, REPLY_ERR_NOT_POSITIVE))
                return false;
        } else if (!read_unit(x, i, &listing_out->unit)) {
            return false;
        }
    }
    return true;
}

static void reply_offsets(struct exec *x, struct bytes s, struct bit_listing listing, uint64_t at,
                          uint64_t last) {
    enum { STEP_BITS = 1 << 20, BITS_PER_WORK = 64, OFFSET_WORK = 20 };
    size_t mark = resp_defer(x->out);
    /* One byte can become a hundred in the reply, and by default a client has no output limit. */
    int64_t count = 0, count_max = exec_work_max(x) / OFFSET_WORK;
    while (at <= last) {
        uint64_t step_last = MIN_OF(last, at + STEP_BITS);
        int64_t found = bitops_find(s, listing.bit, at, step_last);
        uint64_t next = (found >= 0 ? (uint64_t)found : step_last) + 1;
        if (!exec_spend(x, OFFSET_WORK + (int64_t)(next - at) / BITS_PER_WORK))
            return;
        at = next;
        if (found < 0)
            continue;
        if (count == count_max) {
            exec_fail(x, REPLY_ERR_WORK_LIMIT);
            return;
        }
        resp_int(x->out, found);
        if (++count == listing.limit)
            last = (uint64_t)(found | (listing.unit - 1));
    }
    resp_defer_array(x->out, mark, (size_t)count);
}

/* BITRANGEINTARRAY key start end [BYTE | BIT] [LIMIT count] [ZEROS]. Lists the offsets of the ones, or of the zeros, in
 * a range like that of BITCOUNT. The command fails beyond 50,000 offsets for each millisecond of command-work-limit;
 * LIMIT avoids that. */
void cmd_bitrangeintarray(struct exec *x) {
    struct key_view kv;
    struct bit_listing listing;
    int64_t start, end;
    if (!cmd_arg_int(x, 2, &start) || !cmd_arg_int(x, 3, &end) || !read_listing(x, &listing))
        return;
    bool exists = key_open_read(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_STRING))
        return;
    char scratch[NUM_INT_TEXT_MAX];
    struct bytes s = exists ? str_view(kv.entry, scratch) : BYTES_NONE;
    uint64_t first, last;
    if (listing.limit != 0 && !is_backwards(start, end) &&
        range_bits(s, listing.unit, start, end, &first, &last))
        reply_offsets(x, s, listing, first, last);
    else
        resp_array(x->out, 0);
}

/* ---- BITOP ---- */

struct source {
    struct bytes value;
    char scratch[NUM_INT_TEXT_MAX];
};

static bool read_op(struct exec *x, enum bitops_op *op_out) {
    static const struct {
        const char *keyword;
        enum bitops_op op;
        int sources_min;
    } ops[] = {
        {"and", BITOPS_AND, 1},     {"or", BITOPS_OR, 1},     {"xor", BITOPS_XOR, 1},
        {"not", BITOPS_NOT, 1},     {"diff", BITOPS_DIFF, 2}, {"diff1", BITOPS_DIFF1, 2},
        {"andor", BITOPS_ANDOR, 2}, {"one", BITOPS_ONE, 1},
    };
    int sources = x->argc - 3;
    for (size_t i = 0; i < COUNT_OF(ops); i++) {
        if (!bytes_is_word(x->argv[1], ops[i].keyword))
            continue;
        *op_out = ops[i].op;
        if (ops[i].op == BITOPS_NOT && sources != 1) {
            resp_err(x->out, REPLY_ERR_BITOP_NOT);
            return false;
        }
        if (sources < ops[i].sources_min) {
            static const char *const names[] = {
                [BITOPS_DIFF] = "DIFF", [BITOPS_DIFF1] = "DIFF1", [BITOPS_ANDOR] = "ANDOR"};
            resp_errorf(x->out, "ERR BITOP %s must be called with at least two source keys.",
                        names[ops[i].op]);
            return false;
        }
        return true;
    }
    *op_out = BITOPS_AND;
    resp_err(x->out, REPLY_ERR_SYNTAX);
    return false;
}

/* Opens the source keys, and outputs their strings and the greatest length. Gives one allocation that backs *views_out,
 * or returns NULL after replying with an error. */
static struct source *open_sources(struct exec *x, struct bytes **views_out, size_t *max_len_out) {
    size_t count = (size_t)x->argc - 3;
    struct source *sources = mem_alloc(count * (sizeof(struct source) + sizeof(struct bytes)));
    struct bytes *views = (struct bytes *)(void *)(sources + count);
    *views_out = views;
    *max_len_out = 0;
    for (size_t i = 0; i < count; i++) {
        struct key_view kv;
        views[i] = BYTES_NONE;
        if (!key_open_read(x, x->argv[i + 3], &kv))
            continue;
        if (!key_check_type(&kv, VALUE_STRING)) {
            mem_free(sources);
            return NULL;
        }
        views[i] = str_view(kv.entry, sources[i].scratch);
        *max_len_out = MAX_OF(*max_len_out, views[i].len);
    }
    return sources;
}

/* Computes a result of `len` > 0 bytes and stores it without a TTL. Returns false after replying with an OOM error.
 *
 * A destination of the same length is overwritten: the page faults of a new block cost more than the operation. */
static bool store_result(struct key_view *kv, enum bitops_op op, struct bytes *views, size_t len) {
    size_t count = bitops_reduce(views, (size_t)kv->x->argc - 3);
    char *old = kv->entry != NULL ? str_overwritable(kv->entry, len) : NULL;
    if (old != NULL) {
        bitops_combine(op, views, count, old, len);
        cmd_set_expire(kv, ENTRY_NO_EXPIRE);
        key_publish_overwrite(kv, KEY_OVERWRITTEN);
        return true;
    }
    if (!cmd_memory_may_resize(kv, len))
        return false;
    struct blob *block = blob_try_new(len);
    if (!cmd_require(kv->x, block != NULL, REPLY_ERR_OOM))
        return false;
    bitops_combine(op, views, count, block->data, len);
    if (len > ENTRY_INLINE_MAX) {
        key_put(kv, entry_new_big(kv->key, block, len, ENTRY_NO_EXPIRE));
        return true;
    }
    /* Appending forces the raw encoding even if the bytes look like an integer. */
    key_put(kv, str_append(entry_new_str(kv->key, BYTES_NONE, ENTRY_NO_EXPIRE), bytes_of(block->data, len)));
    blob_release(block);
    return true;
}

/* BITOP operation destkey key [key ...] */
void cmd_bitop(struct exec *x) {
    enum bitops_op op;
    struct bytes *views;
    size_t len;
    if (!read_op(x, &op))
        return;
    struct source *sources = open_sources(x, &views, &len);
    if (sources == NULL)
        return;
    struct key_view kv;
    bool exists = key_open_write(x, x->argv[2], &kv);
    if (len == 0) {
        if (exists)
            cmd_delete(&kv);
        resp_int(x->out, 0);
    } else if (store_result(&kv, op, views, len)) {
        cmd_effect_store(&kv, true);
        exec_event(&kv, EVENT_STRING, "set");
        resp_int(x->out, (int64_t)len);
    }
    mem_free(sources);
}

/* ---- what Redis 8.12 propagates for its compressed bitmaps, which are strings here ---- */

static bool bit_require_replay(struct exec *x) {
    if (!exec_is_replay(x))
        resp_errorf(x->out, "ERR '%s' is accepted only from a primary", x->command->fullname);
    return exec_is_replay(x);
}

/* BITCONVERT key. A missing key becomes an empty bitmap. */
void cmd_bitconvert(struct exec *x) {
    struct key_view kv;
    if (!bit_require_replay(x))
        return;
    if (!key_open_write(x, x->argv[1], &kv)) {
        key_put(&kv, entry_new_str(kv.key, BYTES_NONE, ENTRY_NO_EXPIRE));
        cmd_effect_full_value(&kv);
    }
    if (key_check_type(&kv, VALUE_STRING))
        resp_ok(x->out);
}

/* BITROAROP operation destkey key [key ...]. It runs and is propagated as BITOP. */
void cmd_bitroarop(struct exec *x) {
    if (!bit_require_replay(x))
        return;
    const struct bytes *received = x->argv;
    size_t bytes = (size_t)x->argc * sizeof *received;
    struct bytes *argv = memcpy(mem_alloc(bytes), received, bytes);
    argv[0] = BYTES_LIT("BITOP");
    x->argv = argv;
    cmd_bitop(x);
    x->argv = received;
    mem_free(argv);
}
