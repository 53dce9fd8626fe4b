/* rdb_suggest.c: the fields of a dictionary of suggestions. Source: the output of DUMP with RediSearch 8.0.2 for
 * version 1, and the loader of RediSearch 8.8.0 for versions 0 and 2.
 *
 *   unsigned  the number of suggestions
 *   each suggestion, in any order:
 *     string    the text, and a NUL
 *     double    the score
 *     string    from version 1 on: the payload, which is empty if there is none, and a NUL
 *     unsigned  from version 2 on: a count of documents, which suggestions do not use
 *
 * Version 1 is written, because every Redis 8 loads it. */
#include "core/rdb/rdb_module.h"
#include "core/rdb/rdb_types.h"
#include "core/types/suggest/suggest.h"

enum { VERSION_WITH_PAYLOADS = 1, VERSION_WITH_COUNTS = 2 };

static bool save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    const struct suggest *dictionary = entry_object(saver->entry);
    struct ordset_reader *reader = RDB_SAVER_CURSOR(saver, struct ordset_reader);
    if (!saver->is_begun) {
        rdb_module_put_uint(w, dictionary->ordered.count);
        ordset_reader_begin(reader, &dictionary->ordered, saver->cow);
        saver->is_begun = true;
    }
    for (size_t begin = w->out->len; ordset_reader_item(reader) != NULL; ordset_reader_next(reader)) {
        if (w->out->len - begin > bytes_max)
            return false;
        const struct suggestion *s = cow_read(saver->cow, suggest_of_item(ordset_reader_item(reader)));
        rdb_module_put_string(w, bytes_of(s->data, s->text_len + 1u));
        rdb_module_put_double(w, s->score);
        rdb_module_put_string(w, s->payload != NULL ? flat_view(cow_read(saver->cow, s->payload))
                                                    : bytes_of("", 1));
    }
    return true;
}

/* Reads a string field into `string`, and returns it without its final NUL. */
static struct bytes get_terminated(struct rdb_reader *r, struct rdb_string *string) {
    rdb_module_get_string(r, string);
    if (string->bytes.len != 0)
        return bytes_of(string->bytes.ptr, string->bytes.len - 1);
    rdb_reader_fail(r);
    return BYTES_NONE;
}

/* Redis can save an empty or a repeated text, because it keeps only 16 bits of each character. Like Redis, this
 * function skips a text that FT.SUGADD would ignore, and lets a repeated one replace the earlier. */
static void load_suggestion(struct rdb_reader *r, unsigned version, struct suggest *dictionary) {
    struct rdb_string text_field, payload_field = {0};
    struct suggest_text text;
    bool is_kept = suggest_text_init(&text, get_terminated(r, &text_field)) && text.given.len != 0;
    struct suggest_change change = {.score = (float)rdb_module_get_double(r)};
    struct bytes payload = version >= VERSION_WITH_PAYLOADS ? get_terminated(r, &payload_field) : BYTES_NONE;
    if (version >= VERSION_WITH_COUNTS)
        (void)rdb_module_get_uint(r, UINT64_MAX);
    if (is_kept && !rdb_reader_has_failed(r)) {
        if (suggest_try_new_payload(payload, &change.payload)) {
            suggest_put(dictionary, &text, change);
        } else {
            r->is_out_of_memory = true;
            rdb_reader_fail(r);
        }
    }
    rdb_string_deinit(&text_field);
    rdb_string_deinit(&payload_field);
}

static struct entry *load(struct rdb_reader *r, [[maybe_unused]] enum rdb_type type,
                          const struct rdb_load *how, [[maybe_unused]] enum rdb_loaded *result_out) {
    struct suggest *dictionary = suggest_new();
    for (uint64_t left = rdb_module_get_uint(r, UINT64_MAX); left != 0 && !rdb_reader_has_failed(r); left--)
        load_suggestion(r, how->module_version, dictionary);
    return entry_set_expire(entry_new_object(how->key, VALUE_SUGGEST, 0, dictionary), how->expire_ms);
}

const struct rdb_type_ops rdb_suggest_ops = {
    .module_versions = {.newest = VERSION_WITH_COUNTS, .written = VERSION_WITH_PAYLOADS},
    .save_step = save_step,
    .load = load,
};
