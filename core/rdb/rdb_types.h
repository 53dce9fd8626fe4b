/* rdb_types.h: what a data type provides for the RDB format: `const struct rdb_type_ops rdb_<prefix>_ops`, with the
 * prefix of its row in core/types/types.def. */
#pragma once

#include "core/rdb/rdb_value.h"

struct config;
struct rdb_window;

/* One RDB type in which a data type can be stored. */
struct rdb_form {
    enum rdb_type type;
    unsigned version;      /* the first RDB version that has the type; 0 ends a list of forms */
    const char *layout;    /* the body's fields (rdb_skip.h); if NULL, rdb_type_ops.skip is used */
    const char *container; /* such as "Intset", for log messages; NULL if the body is not a container */
};

/* Encoding versions of a module type, each below 1024. */
struct rdb_module_versions {
    uint16_t oldest, newest; /* the range of versions that can be loaded */
    uint16_t written;        /* the version that is saved */
    /* Optional. True if this object must be saved in the newest version instead, which only Redis 8.12 reads. */
    bool (*needs_newest)(const void *object);
};

/* Receives commands. It borrows their arguments. */
struct rdb_command_sink {
    void (*put)(const void *ctx, int argc, const struct bytes *argv);
    const void *ctx;
    size_t count_max; /* of the commands for elements */
};

/* A module type (rdb_module.h) sets only `module_versions`, `save_step`, `load` and `find_excess`. */
struct rdb_type_ops {
    const struct rdb_form *forms; /* the RDB types of this data type */
    struct rdb_module_versions module_versions;

    /* The RDB type to write for this value. */
    enum rdb_type (*type_of)(const struct entry *e, enum rdb_target target);

    /* Writes the next part of the body, as rdb_saver_step describes. If saver->cow is set, the value is frozen: the
     * entry's object is a copy of the top-level block, and any other block that may have changed must be read through
     * cow_read. */
    bool (*save_step)(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max);

    /* Optional. Writes the end of the body, which follows the output of the last save_step. For a frozen value it is
     * called at the moment of freezing, so it never needs copy-on-write. */
    void (*save_tail)(const struct entry *e, enum rdb_type type, struct rdb_writer *w);

    /* Optional. True if the body may depend on the reader's format of listpacks (rdb_listpack.h). */
    bool (*is_ambiguous)(const struct entry *e);

    /* Required with is_ambiguous. Puts commands that replace the key with this value on a reader of either format: a
     * RESTORE without TTL, and then commands of Redis 7.0. Returns false, and puts nothing, if it cannot. */
    bool (*put_commands)(const struct entry *e, const struct rdb_command_sink *sink);

    /* Decodes a body of any RDB type of this data type, and gives the entry with its expiry. To fail, it fails the
     * reader or changes *result_out. The caller then frees the result, which may be NULL. */
    struct entry *(*load)(struct rdb_reader *r, enum rdb_type type, const struct rdb_load *how,
                          enum rdb_loaded *result_out);

    /* Optional. Returns the name of a limit of the type's commands that a loaded object exceeds, or NULL. `load`
     * accepts whatever Redis may have saved, but a client may not RESTORE a value beyond these limits. */
    const char *(*find_excess)(const void *object, const struct config *config);

    /* Skips a body as rdb_skip does, for a form whose `layout` is NULL. */
    void (*skip)(struct rdb_window *w);
};

/* Evaluates to a `type *` in the saver, initially zero. A data type from core/types keeps its position there between
 * calls of save_step. */
#define RDB_SAVER_CURSOR(saver, type)                                                                        \
    ((void)sizeof(char[sizeof(type) <= sizeof(saver)->at.own ? 1 : -1]), (type *)(void *)(saver)->at.own)
