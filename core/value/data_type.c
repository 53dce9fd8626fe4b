/* data_type.c: expands types.def into the table of data types.
 *
 * A constant table needs no registration at start-up and no mutable global. This file declares each type's operations
 * itself, so it includes no header of a type. A type that does not define its operations fails to link. */
#include "core/value/data_type.h"

#include "core/base/attr.h"

enum { DIGEST_NUMBER_OF_MODULES = 5 };

#define TYPE(id, prefix, ...)                                                                                \
    extern const struct value_ops prefix##_value_ops;                                                        \
    extern const struct rdb_type_ops rdb_##prefix##_ops;
#define MODULE_TYPE(id, prefix, name, ...)                                                                   \
    TYPE(id, prefix, name)                                                                                   \
    static_assert(sizeof name == sizeof "123456789", "the name of a module type has nine characters");
#include "core/types/types.def"

static const struct data_type_module modules[MODULE_COUNT + 1] = {
#define MODULE(id, name, version, file) {name, version},
#include "core/types/types.def"
    {NULL, 0},
};

static const struct data_type types[VALUE_TYPE_COUNT] = {
#define TYPE(id, prefix, name, group, digest, level)                                                         \
    {name, &prefix##_value_ops, &rdb_##prefix##_ops, NULL, digest},
#define MODULE_TYPE(id, prefix, name, module, category)                                                      \
    {name, &prefix##_value_ops, &rdb_##prefix##_ops, &modules[MODULE_##module], DIGEST_NUMBER_OF_MODULES},
#include "core/types/types.def"
};

const struct data_type *data_type_get(enum value_type type) {
    must(type < VALUE_TYPE_COUNT);
    return &types[type];
}

const struct data_type_module *data_type_modules(void) {
    return modules;
}
