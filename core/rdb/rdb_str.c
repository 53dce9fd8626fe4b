/* rdb_str.c: strings. The body of a string value is one RDB string.
 *
 * A string that fits into one step is written whole, and compressed if that makes it smaller. A longer one is written
 * uncompressed, a piece at a time: LZF takes about 2 ms for a mebibyte, which is more than one step of a shard's
 * background work may take. */
#include "core/rdb/rdb_types.h"
#include "core/value/str.h"

_Static_assert((size_t)RDB_PIECE_BYTES >= ENTRY_INLINE_MAX, "a string that is copied in pieces is a blob");

static enum rdb_type str_type_of(const struct entry *e, enum rdb_target target) {
    (void)e;
    (void)target;
    return RDB_STRING;
}

static bool str_save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    char scratch[NUM_INT_TEXT_MAX];
    return rdb_writer_string_step(w, str_view(saver->entry, scratch), saver->cow, &saver->at.bytes,
                                  bytes_max);
}

static struct entry *str_new(struct rdb_reader *r, const struct rdb_load *how,
                             const struct rdb_string *text) {
    if (LIKELY(text->bytes.len <= RDB_PIECE_BYTES))
        return entry_new_str(how->key, text->bytes, how->expire_ms);
    struct blob *blob = text->block != NULL ? blob_retain(text->block) : blob_try_new(text->bytes.len);
    if (blob == NULL)
        return NULL;
    if (text->block == NULL)
        rdb_meter_copy(r->meter, blob->data, text->bytes.ptr, text->bytes.len, true);
    return entry_new_big(how->key, blob, text->bytes.len, how->expire_ms);
}

static struct entry *str_load(struct rdb_reader *r, enum rdb_type type, const struct rdb_load *how,
                              enum rdb_loaded *result_out) {
    (void)type;
    struct rdb_string text;
    rdb_reader_string(r, &text);
    struct entry *e = rdb_reader_has_failed(r) ? NULL : str_new(r, how, &text);
    if (e == NULL)
        *result_out = rdb_reader_has_failed(r) ? RDB_LOAD_CORRUPT : RDB_LOAD_NO_MEMORY;
    rdb_string_deinit(&text);
    return e;
}

static const struct rdb_form string_forms[] = {
    {RDB_STRING, RDB_VERSION_OLDEST, "s", NULL},
    {0},
};

const struct rdb_type_ops rdb_str_ops = {
    .forms = string_forms,
    .type_of = str_type_of,
    .save_step = str_save_step,
    .load = str_load,
};
