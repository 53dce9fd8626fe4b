/* rdb_types.h: the per-type codec interface, private to core/rdb. */
#pragma once

#include "core/rdb/rdb_value.h"

struct rdb_type_ops {
    /* The RDB type to write for this value. */
    enum rdb_type (*type_of)(const struct entry *e, enum rdb_target target);

    /* As rdb_saver_step. */
    bool (*save_step)(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max);

    /* Writes the end of the body, after the last save_step. It never sees a frozen value. May be NULL. */
    void (*save_tail)(const struct entry *e, enum rdb_type type, struct rdb_writer *w);

    /* Decodes a body of any RDB type of this data type. Failure is a failed reader or a changed *result_out;
     * the caller then frees the result, which may be NULL. */
    struct entry *(*load)(struct rdb_reader *r, enum rdb_type type, const struct rdb_load *how,
                          enum rdb_loaded *result_out);
};

extern const struct rdb_type_ops rdb_array_ops;
extern const struct rdb_type_ops rdb_str_ops;
extern const struct rdb_type_ops rdb_list_ops;
extern const struct rdb_type_ops rdb_set_ops;
extern const struct rdb_type_ops rdb_hash_ops;
extern const struct rdb_type_ops rdb_stream_ops;
extern const struct rdb_type_ops rdb_zset_ops;
