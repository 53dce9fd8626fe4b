/* rdb_json.c: a document is one string: its text in encoding 3, or CBOR in encoding 4, which Redis 8.8 writes. Basalt
 * writes 3, which every Redis 8 and Valkey's JSON module read.
 *
 * The format needs the length first, and keeping that exact would slow every write. So a large document keeps an upper
 * bound, is written in steps, and is padded with spaces.
 *
 * Redis's parser changes some doubles in the last digit, also when it loads this text. An array that Redis has saved in
 * a narrow type is printed here with all the digits of its doubles. */
#include "core/base/min_max.h"
#include "core/json/json_write.h"
#include "core/rdb/rdb_module.h"
#include "core/rdb/rdb_types.h"
#include "core/types/json/json.h"

enum { VERSION_TEXT = 3, VERSION_CBOR = 4 };

struct cursor {
    struct json_write_cursor text;
    uint64_t left;   /* the bytes of the announced length that are still to be written */
    bool is_written; /* the text is complete, and only padding remains */
};

/* A small text is written as one string. A large one takes several steps and is not compressed. Its length must come
 * first, so the document's upper bound is announced, and spaces pad the text to it. */
static bool json_save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    struct json_doc doc = json_doc_of(saver->entry, 0);
    struct cursor *cursor = RDB_SAVER_CURSOR(saver, struct cursor);
    if (!saver->is_begun && (!doc.is_large || json_doc_text_bound(doc) <= bytes_max)) {
        struct buf text = {0};
        (void)json_write_step(&(struct json_writer){&text, SIZE_MAX, NULL, 0}, json_doc_root(doc), saver->cow,
                              &cursor->text);
        rdb_module_put_string(w, buf_bytes(&text));
        buf_deinit(&text);
        return true;
    }
    if (!saver->is_begun) {
        cursor->left = json_doc_text_bound(doc);
        rdb_writer_length(w, RDB_MODULE_STRING);
        rdb_writer_length(w, cursor->left);
        saver->is_begun = true;
    }
    size_t start = w->out->len;
    size_t room = 1 + MIN_OF(bytes_max, cursor->left);
    if (!cursor->is_written) {
        cursor->is_written = json_write_step(&(struct json_writer){.out = w->out, .len_max = start + room},
                                             json_doc_root(doc), saver->cow, &cursor->text);
    } else {
        room = MIN_OF(room, cursor->left);
        memset(buf_room(w->out, room), ' ', room);
        buf_commit(w->out, room);
    }
    must(w->out->len - start <= cursor->left);
    cursor->left -= w->out->len - start;
    return cursor->is_written && cursor->left == 0;
}

struct loader {
    struct json_build build;
    struct rdb_meter *meter;
};

static bool load_token(void *ctx, const struct json_token *token) {
    struct loader *loader = ctx;
    return json_build_add(&loader->build, token) && rdb_meter_spend(loader->meter, 0, 0);
}

static struct entry *json_load(struct rdb_reader *r, [[maybe_unused]] enum rdb_type type,
                               const struct rdb_load *how, [[maybe_unused]] enum rdb_loaded *result_out) {
    struct rdb_string text;
    struct loader loader;
    struct entry *e = NULL;
    rdb_module_get_string(r, &text);
    json_build_init(&loader.build, how->rules->hash.seed, text.bytes.len);
    loader.meter = r->meter;
    if (!rdb_reader_has_failed(r) && text.bytes.len <= JSON_DOC_TEXT_MAX &&
        (how->module_version == VERSION_CBOR
             ? json_cbor_parse(text.bytes, load_token, &loader)
             : json_parse(text.bytes, load_token, &loader, NULL) == JSON_PARSED))
        e = entry_set_expire(json_new(how->key, json_build_take(&loader.build)), how->expire_ms);
    if (e == NULL ||
        (json_doc_of(e, 0).is_large && json_doc_text_bound(json_doc_of(e, 0)) > JSON_DOC_TEXT_MAX))
        rdb_reader_fail(r);
    json_build_deinit(&loader.build);
    rdb_string_deinit(&text);
    return e;
}

const struct rdb_type_ops rdb_json_ops = {
    .module_versions = {.oldest = VERSION_TEXT, .newest = VERSION_CBOR, .written = VERSION_TEXT},
    .save_step = json_save_step,
    .load = json_load,
};
