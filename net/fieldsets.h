/* fieldsets.h: named lists of hash fields, created by HIMPORT PREPARE and used by HIMPORT SET.
 *
 * A connection keeps its fieldsets until RESET or a disconnect. A script has its own, which end with its run. */
#pragma once

#include "core/exec/exec.h"
#include "net/conn.h"

struct fieldset_field {
    struct bytes name;
    int position; /* among the arguments of PREPARE, and so among the values of SET */
};

struct fieldset {
    struct fieldset *next; /* next in the owner's list */
    struct bytes name;     /* name and field bytes follow the array in the same allocation */
    size_t bytes;          /* of that allocation */
    int count;
    struct fieldset_field fields[]; /* in the order of a template of Redis 8.10: by length, then by bytes */
};

/* Refers to the fieldsets of one owner. */
struct fieldsets {
    struct fieldset **list;
    size_t *bytes; /* the counter that includes their memory */
    size_t bytes_max;
};

static inline struct fieldsets fieldsets_of_conn(struct conn *conn) {
    return (struct fieldsets){&conn->fieldsets, &conn->feature_bytes, SIZE_MAX};
}

static inline struct fieldsets fieldsets_of_script(struct engine *engine) {
    return (struct fieldsets){&engine->script_fieldsets.list, &engine->script_fieldsets.bytes,
                              engine->script_fieldsets.bytes_max};
}

/* Returns the fieldset, valid until it is dropped or replaced, or NULL. */
const struct fieldset *fieldsets_find(struct fieldsets owner, struct bytes name);

/* Adds or replaces a fieldset, and copies the arguments. Returns NULL, or the line of an error reply after changing
 * nothing. */
const char *fieldsets_put(struct fieldsets owner, struct bytes name, int count,
                          const struct bytes *fields) ATTR_MUST_USE;

/* Removes a fieldset; returns false if it does not exist. */
bool fieldsets_drop(struct fieldsets owner, struct bytes name);

/* Removes all fieldsets and returns their count. */
int fieldsets_drop_all(struct fieldsets owner);
