/* rdb_module.c: the fields and IDs of module values. There are few types, so an ID is found by comparing names. */
#include "core/rdb/rdb_module.h"

#include "core/rdb/rdb_types.h"

#include <stdio.h>

enum { VERSION_BITS = 10, LETTER_BITS = 6 };

static const char letters[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/* ---- fields ---- */

void rdb_module_put_uint(struct rdb_writer *w, uint64_t value) {
    rdb_writer_length(w, RDB_MODULE_UNSIGNED);
    rdb_writer_length(w, value);
}

void rdb_module_put_double(struct rdb_writer *w, double value) {
    rdb_writer_length(w, RDB_MODULE_DOUBLE);
    rdb_writer_double(w, value);
}

void rdb_module_put_string(struct rdb_writer *w, struct bytes text) {
    rdb_writer_length(w, RDB_MODULE_STRING);
    rdb_writer_string(w, text);
}

void rdb_module_begin_string(struct rdb_writer *w, uint64_t len) {
    rdb_writer_length(w, RDB_MODULE_STRING);
    rdb_writer_length(w, len);
}

bool rdb_module_put_flat(const struct rdb_saver *saver, struct rdb_writer *w, const struct flat *flat,
                         size_t *done, size_t bytes_max) {
    if (*done == 0)
        rdb_writer_length(w, RDB_MODULE_STRING);
    return rdb_writer_string_step(w, flat_view(flat), saver->cow, done, bytes_max);
}

static void expect(struct rdb_reader *r, enum rdb_module_field field) {
    if (rdb_reader_length(r) != field)
        rdb_reader_fail(r);
}

uint64_t rdb_module_get_uint(struct rdb_reader *r, uint64_t max) {
    expect(r, RDB_MODULE_UNSIGNED);
    uint64_t value = rdb_reader_length(r);
    if (value <= max)
        return value;
    rdb_reader_fail(r);
    return 0;
}

double rdb_module_get_double(struct rdb_reader *r) {
    expect(r, RDB_MODULE_DOUBLE);
    return rdb_reader_double(r);
}

void rdb_module_get_string(struct rdb_reader *r, struct rdb_string *text_out) {
    expect(r, RDB_MODULE_STRING);
    rdb_reader_string(r, text_out);
}

struct flat *rdb_module_get_flat(struct rdb_reader *r, uint64_t len) {
    struct rdb_string text;
    struct flat *flat = NULL;
    rdb_module_get_string(r, &text);
    if (!rdb_reader_has_failed(r) && text.bytes.len == len) {
        flat = flat_try_new(text.bytes.len);
        r->is_out_of_memory = flat == NULL;
    }
    if (flat != NULL)
        pace_copy(r->pace, flat->data, text.bytes.ptr, flat->len, false);
    else
        rdb_reader_fail(r);
    rdb_string_deinit(&text);
    return flat;
}

/* ---- IDs ---- */

uint64_t rdb_module_id(enum value_type type) {
    const struct data_type *row = data_type_get(type);
    uint64_t id = 0;
    for (int i = 0; i < RDB_MODULE_NAME_BYTES; i++) {
        const char *letter = memchr(letters, row->name[i], sizeof letters - 1);
        must(letter != NULL);
        id = id << LETTER_BITS | (uint64_t)(letter - letters);
    }
    return id << VERSION_BITS | row->rdb->module_versions.written;
}

void rdb_module_name(uint64_t id, char name[RDB_MODULE_NAME_BYTES]) {
    id >>= VERSION_BITS;
    for (int i = RDB_MODULE_NAME_BYTES - 1; i >= 0; i--, id >>= LETTER_BITS)
        name[i] = letters[id % (sizeof letters - 1)];
}

enum value_type rdb_module_find(uint64_t id) {
    char name[RDB_MODULE_NAME_BYTES];
    rdb_module_name(id, name);
    for (enum value_type type = 0; type < VALUE_TYPE_COUNT; type++) {
        const struct data_type *row = data_type_get(type);
        if (row->module != NULL && memcmp(row->name, name, sizeof name) == 0)
            return type;
    }
    return VALUE_TYPE_COUNT;
}

bool rdb_module_can_load(uint64_t id, char why_out[RDB_MODULE_WHY_MAX]) {
    enum value_type type = rdb_module_find(id);
    char name[RDB_MODULE_NAME_BYTES];
    why_out[0] = '\0';
    if (type == VALUE_TYPE_COUNT) {
        rdb_module_name(id, name);
        snprintf(why_out, RDB_MODULE_WHY_MAX, "belongs to the module type '%.*s'; modules are not supported",
                 (int)sizeof name, name);
        return false;
    }
    const struct data_type *row = data_type_get(type);
    struct rdb_module_versions known = row->rdb->module_versions;
    if (rdb_module_version(id) >= known.oldest && rdb_module_version(id) <= known.newest)
        return true;
    snprintf(why_out, RDB_MODULE_WHY_MAX,
             "has encoding %u of the module type '%s'; only %u to %u are supported", rdb_module_version(id),
             row->name, known.oldest, known.newest);
    return false;
}

bool rdb_module_id_of_payload(struct bytes dump, uint64_t *id_out) {
    struct rdb_reader r;
    rdb_reader_init(&r, dump);
    *id_out = rdb_reader_byte(&r) == RDB_MODULE ? rdb_reader_length(&r) : 0;
    return *id_out > UINT32_MAX;
}
