/* command_category.c: derives ACL categories from a command's flags and group, or its `categories`
 * column. A container gets no category from its group, since its subcommands have their own.
 *
 * The commands of a module type always have the categories that follow from their flags, even where Redis's lack
 * them. */
#include "core/command/command_category.h"

static const char *const category_names[CATEGORY_COUNT] = {
#define X(name, text) [CATEGORY_##name] = text,
    COMMAND_CATEGORIES(X)
#undef X
#define MODULE_TYPE(id, prefix, name, module, category) category([CATEGORY_##id] = #prefix, )
#include "core/types/types.def"
};

const char *command_category_name(enum command_category category) {
    return category_names[category];
}

enum command_category command_category_find(struct bytes name) {
    unsigned i = 0;
    while (i < CATEGORY_COUNT && !bytes_is_word(name, category_names[i]))
        i++;
    return (enum command_category)i;
}

static uint32_t flag_bits(const struct command *c) {
    static const struct {
        uint32_t flags;
        uint32_t bits;
    } implied[] = {
        {CMD_WRITE, CATEGORY(WRITE)},
        {CMD_ADMIN, CATEGORY(ADMIN) | CATEGORY(DANGEROUS)},
        {CMD_PUBSUB, CATEGORY(PUBSUB)},
        {CMD_BLOCKING, CATEGORY(BLOCKING)},
    };
    uint32_t bits = c->flags & CMD_FAST ? CATEGORY(FAST) : CATEGORY(SLOW);
    for (size_t i = 0; i < COUNT_OF(implied); i++)
        if (c->flags & implied[i].flags)
            bits |= implied[i].bits;
    if ((c->flags & CMD_READONLY) && c->group != GROUP_SCRIPTING) /* +@read must not grant scripting */
        bits |= CATEGORY(READ);
    return bits;
}

static uint32_t group_bits(const struct command *c) {
    static const uint32_t of_group[GROUP_COUNT] = {
#define TYPE(id, ...)                                   [GROUP_##id] = 1U << CATEGORY_##id,
#define MODULE_TYPE(id, prefix, name, module, category) category([GROUP_##id] = 1U << CATEGORY_##id, )
#include "core/types/types.def"
        [GROUP_BITMAP] = CATEGORY(BITMAP),           [GROUP_GENERIC] = CATEGORY(KEYSPACE),
        [GROUP_CONNECTION] = CATEGORY(CONNECTION),   [GROUP_GEO] = CATEGORY(GEO),
        [GROUP_HYPERLOGLOG] = CATEGORY(HYPERLOGLOG), [GROUP_SCRIPTING] = CATEGORY(SCRIPTING),
        [GROUP_SEARCH] = CATEGORY(SEARCH),           [GROUP_TRANSACTIONS] = CATEGORY(TRANSACTION),
    };
    return command_is_container(c) ? 0 : of_group[c->group];
}

uint32_t command_category_bits(const struct command *c) {
    const struct command *top = c->parent == COMMAND_NONE || c->categories != 0 ? c : command_get(c->parent);
    uint32_t listed = top->categories != 0 ? top->categories : group_bits(c);
    return c->group == GROUP_SEARCH ? listed
                                    : listed | flag_bits(c); /* as Redis's search module declares them */
}

uint32_t command_category_implied_bits(const struct command *c) {
    return command_category_bits(c) | flag_bits(c);
}
