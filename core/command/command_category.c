/* command_category.c: derives ACL categories from a command's flags and group, with a table of exceptions to match
 * Redis. A container gets no category from its group, since its subcommands have their own. */
#include "core/command/command_category.h"

#define BIT(category) (1U << CATEGORY_##category)

static const char *const names[CATEGORY_COUNT] = {
#define X(name, text) [CATEGORY_##name] = text,
    COMMAND_CATEGORIES(X)
#undef X
};

const char *command_category_name(enum command_category category) {
    return names[category];
}

enum command_category command_category_find(struct bytes name) {
    unsigned i = 0;
    while (i < CATEGORY_COUNT && !bytes_is_word(name, names[i]))
        i++;
    return (enum command_category)i;
}

static uint32_t flag_bits(const struct command *c) {
    static const struct {
        uint32_t flags;
        uint32_t bits;
    } table[] = {
        {CMD_WRITE, BIT(WRITE)},
        {CMD_ADMIN, BIT(ADMIN) | BIT(DANGEROUS)},
        {CMD_PUBSUB, BIT(PUBSUB)},
        {CMD_BLOCKING, BIT(BLOCKING)},
    };
    uint32_t bits = c->flags & CMD_FAST ? BIT(FAST) : BIT(SLOW);
    for (size_t i = 0; i < COUNT_OF(table); i++)
        if (c->flags & table[i].flags)
            bits |= table[i].bits;
    if ((c->flags & CMD_READONLY) && c->group != GROUP_SCRIPTING) /* +@read must not grant scripting */
        bits |= BIT(READ);
    return bits;
}

static uint32_t group_bits(const struct command *c) {
    static const uint32_t table[GROUP_COUNT] = {
        [GROUP_STRING] = BIT(STRING),
        [GROUP_BITMAP] = BIT(BITMAP),
        [GROUP_GENERIC] = BIT(KEYSPACE),
        [GROUP_CONNECTION] = BIT(CONNECTION),
        [GROUP_LIST] = BIT(LIST),
        [GROUP_SET] = BIT(SET),
        [GROUP_HASH] = BIT(HASH),
        [GROUP_SORTED_SET] = BIT(SORTEDSET),
        [GROUP_GEO] = BIT(GEO),
        [GROUP_HYPERLOGLOG] = BIT(HYPERLOGLOG),
        [GROUP_STREAM] = BIT(STREAM),
        [GROUP_ARRAY] = BIT(ARRAY),
        [GROUP_SCRIPTING] = BIT(SCRIPTING),
        [GROUP_TRANSACTIONS] = BIT(TRANSACTION),
    };
    return command_sub_next(c, NULL) ? 0 : table[c->group];
}

/* These categories replace those of the command's group. A container's row also applies to its subcommands. */
static const struct {
    const char *command;
    uint32_t bits;
} overrides[] = {
    {"asking", BIT(CONNECTION)},
    {"command", BIT(CONNECTION)},
    {"dbsize", BIT(KEYSPACE)},
    {"flushall", BIT(KEYSPACE) | BIT(DANGEROUS)},
    {"flushdb", BIT(KEYSPACE) | BIT(DANGEROUS)},
    {"info", BIT(DANGEROUS)},
    {"keys", BIT(KEYSPACE) | BIT(DANGEROUS)},
    {"lastsave", BIT(ADMIN) | BIT(DANGEROUS)},
    {"migrate", BIT(KEYSPACE) | BIT(DANGEROUS)},
    {"readonly", BIT(CONNECTION)},
    {"readwrite", BIT(CONNECTION)},
    {"restore", BIT(KEYSPACE) | BIT(DANGEROUS)},
    {"restore-asking", BIT(KEYSPACE) | BIT(DANGEROUS)},
    {"role", BIT(ADMIN) | BIT(DANGEROUS)},
    {"sort", BIT(SET) | BIT(SORTEDSET) | BIT(LIST) | BIT(DANGEROUS)},
    {"sort_ro", BIT(SET) | BIT(SORTEDSET) | BIT(LIST) | BIT(DANGEROUS)},
    {"swapdb", BIT(KEYSPACE) | BIT(DANGEROUS)},
    {"trimslots", BIT(KEYSPACE) | BIT(DANGEROUS)},
    {"wait", BIT(CONNECTION)},
    {"waitaof", BIT(CONNECTION)},
};

uint32_t command_category_bits(const struct command *c) {
    const char *name = c->parent == COMMAND_NONE ? c->name : command_get((enum command_id)c->parent)->name;
    for (size_t i = 0; i < COUNT_OF(overrides); i++)
        if (strcmp(overrides[i].command, name) == 0)
            return flag_bits(c) | overrides[i].bits;
    return flag_bits(c) | group_bits(c);
}
