/* rdb_str.c: strings. The body of a string value is one RDB string.
 *
 * A string that fits into one step is written whole, and compressed if that makes it smaller. A longer one is written
 * uncompressed, a piece at a time: LZF takes about 2 ms for a mebibyte, which is more than one step of a shard's
 * background work may take.
 *
 * A compressed bitmap of Redis 8.12 (RDB_BITMAP) is loaded as the string with the same bits. */
#include "core/rdb/rdb_roaring.h"
#include "core/rdb/rdb_types.h"
#include "core/value/str.h"

static_assert((size_t)RDB_PIECE_BYTES >= ENTRY_INLINE_MAX, "a string that is copied in pieces is a blob");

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

/* Writes the `len` bytes of a valid bitmap. Returns false if the loader gives up. */
static bool str_expand(struct rdb_meter *meter, struct bytes bitmap, char *bits, size_t len) {
    for (size_t at = 0; at < len; at += RDB_PIECE_BYTES) {
        size_t piece = MIN_OF(len - at, RDB_PIECE_BYTES);
        memset(bits + at, 0, piece);
        if (!rdb_meter_spend(meter, piece, 0))
            return false;
    }
    return rdb_roaring_expand(bitmap, bits, len, meter);
}

/* Reads the body of RDB_BITMAP. The caller must free the string if the result is RDB_LOADED. */
static enum rdb_loaded str_read_bitmap(struct rdb_reader *r, const struct rdb_expansion *limits,
                                       struct rdb_string *text_out) {
    struct rdb_string bitmap;
    enum rdb_loaded result = RDB_LOADED;
    uint64_t len = rdb_reader_length(r);
    rdb_reader_string(r, &bitmap);
    *text_out = (struct rdb_string){0};
    if (!rdb_roaring_expand(bitmap.bytes, NULL, len, r->meter))
        result = RDB_LOAD_CORRUPT;
    else if (len > limits->string_bytes_max || !rdb_expansion_admits(limits, VALUE_STRING, len))
        result = RDB_LOAD_TOO_LARGE;
    else if ((text_out->block = blob_try_new(len)) == NULL)
        result = RDB_LOAD_NO_MEMORY;
    else if (str_expand(r->meter, bitmap.bytes, text_out->block->data, len))
        text_out->bytes = bytes_of(text_out->block->data, len);
    else
        rdb_reader_fail(r);
    rdb_string_deinit(&bitmap);
    return result;
}

static struct entry *str_load(struct rdb_reader *r, enum rdb_type type, const struct rdb_load *how,
                              enum rdb_loaded *result_out) {
    struct rdb_string text;
    if (LIKELY(type == RDB_STRING))
        rdb_reader_string(r, &text);
    else if ((*result_out = str_read_bitmap(r, &how->rules->expansion, &text)) != RDB_LOADED)
        return NULL;
    struct entry *e = rdb_reader_has_failed(r) ? NULL : str_new(r, how, &text);
    if (e == NULL)
        *result_out = rdb_reader_has_failed(r) ? RDB_LOAD_CORRUPT : RDB_LOAD_NO_MEMORY;
    rdb_string_deinit(&text);
    return e;
}

static const struct rdb_form string_forms[] = {
    {RDB_STRING, RDB_VERSION_OLDEST, "s", NULL},
    {RDB_BITMAP, RDB_VERSION_8_12, "ls", "Bitmap"},
    {0},
};

const struct rdb_type_ops rdb_str_ops = {
    .forms = string_forms,
    .type_of = str_type_of,
    .save_step = str_save_step,
    .load = str_load,
};
