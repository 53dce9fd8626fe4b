/* rdb_value.c: dispatches to the per-type codecs: by data type when saving, by RDB type when loading. It also
 * puts the ID and the end mark around the fields of a module value. */
#include "core/rdb/rdb_value.h"

#include "core/rdb/rdb_absent.h"
#include "core/rdb/rdb_module.h"
#include "core/rdb/rdb_skip.h"
#include "core/rdb/rdb_types.h"

enum { VALKEY_FIRST = 22 }; /* the first Valkey-specific type number */

static const struct rdb_form module_form = {RDB_MODULE, 9, "lm", NULL};

static const struct rdb_type_ops *ops_of(const struct entry *e) {
    return data_type_get(entry_type(e))->rdb;
}

/* Finds the form of an RDB type and the operations of its data type. Returns NULL if the RDB type is unknown. *ops_out
 * is NULL for an unknown type and for RDB_MODULE. The search is linear, and tries strings first. */
static const struct rdb_form *find_form(unsigned type, const struct rdb_type_ops **ops_out) {
    for (enum value_type i = 0; i < VALUE_TYPE_COUNT; i++) {
        *ops_out = data_type_get(i)->rdb;
        for (const struct rdb_form *form = (*ops_out)->forms; form != NULL && form->version != 0; form++)
            if (form->type == type)
                return form;
    }
    *ops_out = NULL;
    return type == RDB_MODULE ? &module_form : NULL;
}

bool rdb_type_is_known(unsigned type) {
    const struct rdb_type_ops *ops;
    return find_form(type, &ops) != NULL;
}

unsigned rdb_version_of(enum rdb_type type) {
    const struct rdb_type_ops *ops;
    const struct rdb_form *form = find_form(type, &ops);
    must(form != NULL);
    return form->version;
}

const char *rdb_container_name(unsigned type) {
    const struct rdb_type_ops *ops;
    const struct rdb_form *form = find_form(type, &ops);
    return form != NULL && form->container != NULL ? form->container : "its";
}

void rdb_value_skip(struct rdb_window *w, unsigned type) {
    const struct rdb_type_ops *ops;
    const struct rdb_form *form = find_form(type, &ops);
    if (form == NULL)
        rdb_skip(w, rdb_absent_find(type)->layout);
    else if (form->layout != NULL)
        rdb_skip(w, form->layout);
    else
        ops->skip(w);
}

unsigned rdb_type_in(unsigned version, unsigned type) {
    if (version == RDB_VERSION_8_10 && type == RDB_BITMAP)
        return RDB_GCRA; /* the rate limiter has the last number of each release */
    if (version < RDB_VERSION_VALKEY || type < VALKEY_FIRST)
        return type;
    static const unsigned valkey_types[] = {RDB_HASH_VALKEY, RDB_PATH_HASH};
    return type - VALKEY_FIRST < COUNT_OF(valkey_types) ? valkey_types[type - VALKEY_FIRST] : RDB_TYPE_NONE;
}

unsigned rdb_type_out(enum rdb_type type) {
    return type == RDB_HASH_VALKEY ? VALKEY_FIRST : (unsigned)type;
}

static enum rdb_type type_of(const struct entry *e, enum rdb_target target) {
    const struct data_type *type = data_type_get(entry_type(e));
    return type->module != NULL ? RDB_MODULE : type->rdb->type_of(e, target);
}

void rdb_saver_begin(struct rdb_saver *saver, const struct entry *e, enum rdb_target target) {
    memset(saver, 0, sizeof *saver); /* every member of the union */
    saver->entry = e;
    saver->target = target;
    saver->type = type_of(e, target);
}

bool rdb_freeze(struct rdb_frozen *frozen, const struct entry *e, enum rdb_target target,
                struct cow_account *account) {
    const struct rdb_type_ops *ops = ops_of(e);
    if (!frozen_entry_begin(&frozen->value, e, account))
        return false;
    struct rdb_writer w;
    frozen->target = target;
    frozen->type = type_of(e, target);
    buf_init(&frozen->tail);
    rdb_writer_init(&w, &frozen->tail, false);
    if (ops->save_tail != NULL)
        ops->save_tail(e, frozen->type, &w);
    return true;
}

void rdb_saver_begin_frozen(struct rdb_saver *saver, const struct rdb_frozen *frozen) {
    memset(saver, 0, sizeof *saver);
    saver->entry = frozen->value.entry;
    saver->cow = frozen->value.cow;
    saver->tail = buf_bytes(&frozen->tail);
    saver->target = frozen->target;
    saver->type = frozen->type;
}

unsigned rdb_saver_version(const struct rdb_saver *saver) {
    return saver->type == RDB_MODULE && rdb_module_needs_newest(saver->entry) ? RDB_VERSION_8_12
                                                                              : rdb_version_of(saver->type);
}

static bool step_body(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    const struct rdb_type_ops *ops = ops_of(saver->entry);
    if (LIKELY(saver->cow == NULL)) {
        bool is_complete = ops->save_step(saver, w, bytes_max);
        if (is_complete && ops->save_tail != NULL)
            ops->save_tail(saver->entry, saver->type, w);
        return is_complete;
    }
    cow_lock(saver->cow);
    bool is_complete = ops->save_step(saver, w, bytes_max);
    cow_unlock(saver->cow);
    if (is_complete)
        buf_put_bytes(w->out, saver->tail);
    return is_complete;
}

bool rdb_saver_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    if (LIKELY(saver->type != RDB_MODULE))
        return step_body(saver, w, bytes_max);
    if (!saver->has_module_id)
        rdb_writer_length(w, rdb_module_id(saver->entry));
    saver->has_module_id = true;
    bool is_complete = step_body(saver, w, bytes_max);
    if (is_complete)
        rdb_writer_length(w, RDB_MODULE_END);
    return is_complete;
}

static struct entry *load_module_value(struct rdb_reader *r, struct rdb_load how,
                                       enum rdb_loaded *result_out) {
    char why[RDB_MODULE_WHY_MAX];
    uint64_t id = rdb_reader_length(r);
    if (!rdb_module_can_load(id, why)) {
        *result_out = RDB_LOAD_UNKNOWN;
        return NULL;
    }
    how.module_version = rdb_module_version(id);
    struct entry *e = data_type_get(rdb_module_find(id))->rdb->load(r, RDB_MODULE, &how, result_out);
    if (rdb_reader_length(r) != RDB_MODULE_END)
        rdb_reader_fail(r);
    return e;
}

struct entry *rdb_load_value(struct rdb_reader *r, unsigned type, const struct rdb_load *how,
                             enum rdb_loaded *result_out) {
    const struct rdb_type_ops *ops;
    if (find_form(type, &ops) == NULL) {
        *result_out = RDB_LOAD_UNKNOWN;
        return NULL;
    }
    *result_out = RDB_LOADED;
    struct entry *e = ops != NULL ? ops->load(r, (enum rdb_type)type, how, result_out)
                                  : load_module_value(r, *how, result_out);
    if (rdb_reader_has_failed(r) && *result_out != RDB_LOAD_NO_MEMORY)
        *result_out = r->is_out_of_memory ? RDB_LOAD_NO_MEMORY : RDB_LOAD_CORRUPT;
    if (*result_out != RDB_LOADED) {
        entry_free(e);
        return NULL;
    }
    must(e != NULL); /* I3 of rdb_value.h */
    return e;
}
