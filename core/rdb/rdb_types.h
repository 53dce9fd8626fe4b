/* rdb_types.h: what a data type provides for the RDB format: `const struct rdb_type_ops rdb_<prefix>_ops`, with the
 * prefix of its row in core/types/types.def. */
#pragma once

#include "core/rdb/rdb_value.h"

struct config;
struct rdb_window;

/* One RDB type in which a data type can be stored. */
struct rdb_form {
    enum rdb_type type;
    unsigned version;      /* the first RDB version that has it; 0 ends a list of forms */
    const char *layout;    /* of the body, see rdb_skip.h; NULL: rdb_type_ops.skip knows it */
    const char *container; /* its name in log messages; NULL if the body has none */
};

/* Encoding versions of a module type, each below 1024. */
struct rdb_module_versions {
    uint16_t oldest, newest; /* that are loaded */
    uint16_t written;
};

/* A module type (rdb_module.h) sets only `module_versions`, `save_step`, `load` and `find_excess`. */
struct rdb_type_ops {
    const struct rdb_form *forms;
    struct rdb_module_versions module_versions;

    /* The RDB type to write for this value. */
    enum rdb_type (*type_of)(const struct entry *e, enum rdb_target target);

    /* As rdb_saver_step. If saver->cow is set, the object is a copy of its own block, and any other block that may have
     * changed must be read through cow_read. */
    bool (*save_step)(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max);

    /* Writes the end of the body, after the last save_step. It never sees a frozen value. May be NULL. */
    void (*save_tail)(const struct entry *e, enum rdb_type type, struct rdb_writer *w);

    /* Decodes a body of any RDB type of this data type, and gives the entry with its expiry. Failure is a failed reader
     * or a changed *result_out; the caller then frees the result, which may be NULL. */
    struct entry *(*load)(struct rdb_reader *r, enum rdb_type type, const struct rdb_load *how,
                          enum rdb_loaded *result_out);

    /* `load` accepts whatever Redis may have saved. This names a limit of the type's commands that a loaded object
     * exceeds, or returns NULL. A client may not RESTORE such a value (ADR 178). May be NULL. */
    const char *(*find_excess)(const void *object, const struct config *config);

    /* As rdb_skip, for a form without a layout. */
    void (*skip)(struct rdb_window *w);
};

/* Where a type with its own directory keeps its position between calls of save_step: a `type *`, initially zero. */
#define RDB_SAVER_CURSOR(saver, type)                                                                        \
    ((void)sizeof(char[sizeof(type) <= sizeof(saver)->at.own ? 1 : -1]), (type *)(void *)(saver)->at.own)
