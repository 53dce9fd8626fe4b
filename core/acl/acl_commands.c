/* acl_commands.c: command bitmaps. The catalog (a few kilobytes) is computed from the command table at startup and
 * passed explicitly, to avoid mutable global state. */
#include "core/acl/acl_commands.h"

static void put_bit(struct acl_commands *set, unsigned id, bool is_in) {
    uint64_t bit = 1ULL << (id % 64);
    if (is_in)
        set->words[id / 64] |= bit;
    else
        set->words[id / 64] &= ~bit;
}

void acl_commands_change(struct acl_commands *set, const struct command *command, bool is_in) {
    put_bit(set, command->id, is_in);
    if (!command_is_container(command))
        return;
    for (const struct command *sub = NULL; (sub = command_sub_next(command, sub)) != NULL;)
        put_bit(set, sub->id, is_in);
}

struct acl_commands acl_commands_all(bool is_in) {
    struct acl_commands set;
    memset(&set, is_in ? 0xff : 0, sizeof set);
    return set;
}

void acl_catalog_init(struct acl_catalog *catalog, bool is_sentinel) {
    memset(catalog, 0, sizeof *catalog);
    for (unsigned id = COMMAND_NONE + 1; id < command_id_end; id++) {
        const struct command *c = command_get(id);
        if ((c->flags & CMD_INTERNAL) || !command_is_available(c, is_sentinel))
            continue;
        uint32_t bits = command_category_bits(c), implied_bits = command_category_implied_bits(c);
        for (unsigned k = 0; k < CATEGORY_COUNT; k++) {
            if (implied_bits >> k & 1)
                acl_commands_change(&catalog->implied[k], c, true);
            if (!(bits >> k & 1))
                continue;
            put_bit(&catalog->members[k], id, true);
            acl_commands_change(&catalog->expanded[k], c, true);
        }
    }
}

const struct command *acl_command_find(struct bytes name) {
    const struct command *c = command_find_name(name);
    return c && !(c->flags & CMD_INTERNAL) ? c : NULL;
}
