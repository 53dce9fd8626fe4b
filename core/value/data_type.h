/* data_type.h: the table of data types, which is generated from core/types/types.def. Constant; any thread. */
#pragma once

struct rdb_type_ops;
struct value_ops;

enum value_type {
#define TYPE(id, ...)        VALUE_##id,
#define MODULE_TYPE(id, ...) VALUE_##id,
#include "core/types/types.def"
    VALUE_TYPE_COUNT,
};

/* Positions in data_type_modules. */
enum {
#define MODULE(id, ...) MODULE_##id,
#include "core/types/types.def"
    MODULE_COUNT
};

/* A Redis module whose types and commands are built into Basalt. MODULE LIST reports this name and version. */
struct data_type_module {
    const char *name;
    int version;
};

struct data_type {
    const char *name;                      /* as TYPE reports it */
    const struct value_ops *value;         /* all functions are NULL for strings, which are not objects */
    const struct rdb_type_ops *rdb;        /* saves and loads the type (core/rdb/rdb_types.h) */
    const struct data_type_module *module; /* NULL for a type of Redis itself */
    unsigned char digest_number;           /* the type number that DEBUG DIGEST mixes in, as in Redis */
};

/* Returns the row of a type, which must be below VALUE_TYPE_COUNT. */
const struct data_type *data_type_get(enum value_type type);

/* All modules. A NULL name ends the array. */
const struct data_type_module *data_type_modules(void);
