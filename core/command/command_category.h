/* command_category.h: ACL command categories (`+@read`) and each command's membership in them.
 *
 * The data is constant and may be read from any thread. */
#pragma once

#include "core/command/command.h"

/* Categories and their names, in the order of Redis's ACL CAT. Those of module types follow. */
#define COMMAND_CATEGORIES(X)                                                                                \
    X(KEYSPACE, "keyspace")                                                                                  \
    X(READ, "read")                                                                                          \
    X(WRITE, "write")                                                                                        \
    X(SET, "set")                                                                                            \
    X(ZSET, "sortedset")                                                                                     \
    X(LIST, "list")                                                                                          \
    X(HASH, "hash")                                                                                          \
    X(STRING, "string")                                                                                      \
    X(ARRAY, "array")                                                                                        \
    X(BITMAP, "bitmap")                                                                                      \
    X(HYPERLOGLOG, "hyperloglog")                                                                            \
    X(GEO, "geo")                                                                                            \
    X(STREAM, "stream")                                                                                      \
    X(PUBSUB, "pubsub")                                                                                      \
    X(ADMIN, "admin")                                                                                        \
    X(FAST, "fast")                                                                                          \
    X(SLOW, "slow")                                                                                          \
    X(BLOCKING, "blocking")                                                                                  \
    X(DANGEROUS, "dangerous")                                                                                \
    X(CONNECTION, "connection")                                                                              \
    X(TRANSACTION, "transaction")                                                                            \
    X(SCRIPTING, "scripting")                                                                                \
    X(SEARCH, "search")

enum command_category {
#define X(name, text) CATEGORY_##name,
    COMMAND_CATEGORIES(X)
#undef X
#define MODULE_TYPE(id, prefix, name, module, category) category(CATEGORY_##id, )
#include "core/types/types.def"
        CATEGORY_COUNT
};

static_assert(CATEGORY_COUNT <= 32, "there are more than 32 ACL categories: widen their uint32_t sets");

/* The mask of one category: CATEGORY(READ). */
#define CATEGORY(name) (1U << CATEGORY_##name)

/* Returns a static string, without the "@". */
const char *command_category_name(enum command_category category);

/* Looks up a category by name, case-insensitively. Returns CATEGORY_COUNT if it is unknown. */
enum command_category command_category_find(struct bytes name);

/* Returns the command's categories as a mask of 1 << enum command_category. */
uint32_t command_category_bits(const struct command *c);

/* Returns command_category_bits, plus the categories that the command's flags imply. The two results differ for search
 * commands: FT.CREATE is a write, but as in Redis it is not a member of @write. */
uint32_t command_category_implied_bits(const struct command *c);
