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

/* Redis has these commands in neither @read nor @write, and its rules must not grant more here. */
static void withhold_index_commands(struct acl_commands *set) {
    static const enum command_id ids[] = {
        COMMAND_FT_LIST,  COMMAND_FT_ALIASADD, COMMAND_FT_ALIASDEL, COMMAND_FT_ALIASUPDATE,
        COMMAND_FT_ALTER, COMMAND_FT_CREATE,   COMMAND_FT_INFO,     COMMAND_FT_SYNUPDATE,
    };
    for (size_t i = 0; i < COUNT_OF(ids); i++)
        put_bit(set, ids[i], false);
}

void acl_catalog_init(struct acl_catalog *catalog, bool is_sentinel) {
    memset(catalog, 0, sizeof *catalog);
    for (unsigned id = COMMAND_NONE + 1; id < COMMAND_COUNT; id++) {
        const struct command *c = command_get((enum command_id)id);
        if ((c->flags & CMD_INTERNAL) || !command_is_available(c, is_sentinel))
            continue;
        uint32_t bits = command_category_bits(c);
        for (unsigned k = 0; k < CATEGORY_COUNT; k++) {
            if (!(bits >> k & 1))
                continue;
            put_bit(&catalog->members[k], id, true);
            acl_commands_change(&catalog->expanded[k], c, true);
        }
    }
    memcpy(catalog->granted, catalog->expanded, sizeof catalog->granted);
    withhold_index_commands(&catalog->granted[CATEGORY_READ]);
    withhold_index_commands(&catalog->granted[CATEGORY_WRITE]);
}

const struct command *acl_command_find(struct bytes name) {
    const struct command *c = command_find_name(name);
    return c && !(c->flags & CMD_INTERNAL) ? c : NULL;
}
