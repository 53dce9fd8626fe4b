/* command_names.c: a list of new names, plus a flag on each command whose original name is hidden.
 *
 *   I1  New names are unique and never equal a visible original name.
 *
 * Configurations rename only a few commands, so the list is searched linearly. */
#include "core/command/command_names.h"

#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/command/command_absent.h"
#include "core/command/command_id.h"

struct added_name {
    char *name;
    size_t len;
    const struct command *command;
};

struct command_names {
    bool is_hidden[COMMAND_COUNT];
    struct DYNARRAY(struct added_name) added;
};

struct command_names *command_names_new(void) {
    return mem_zalloc(sizeof(struct command_names));
}

void command_names_free(struct command_names *names) {
    if (!names)
        return;
    for (size_t i = 0; i < names->added.count; i++)
        mem_free(names->added.items[i].name);
    DYNARRAY_DEINIT(&names->added);
    mem_free(names);
}

static struct added_name *find_added(const struct command_names *names, struct bytes name) {
    for (size_t i = 0; i < names->added.count; i++)
        if (bytes_equal_nocase(bytes_of(names->added.items[i].name, names->added.items[i].len), name))
            return &names->added.items[i];
    return NULL;
}

static const struct command *find_top_level_name(const struct command_names *names, struct bytes name) {
    const struct added_name *added = find_added(names, name);
    if (added)
        return added->command;
    const struct command *c = command_find(1, &name);
    return c && names->is_hidden[c->id] ? NULL : c;
}

static void add(struct command_names *names, struct bytes name, const struct command *command) {
    struct added_name *added = DYNARRAY_EXTEND(&names->added, 1);
    *added = (struct added_name){mem_alloc(name.len), name.len, command};
    memcpy(added->name, name.ptr, name.len);
}

void command_names_select_sentinel(struct command_names *names) {
    for (int id = COMMAND_NONE + 1; id < COMMAND_COUNT; id++) {
        const struct command *c = command_get((enum command_id)id);
        names->is_hidden[id] = !command_is_available(c, true);
        if (c->flags & CMD_ONLY_SENTINEL)
            add(names, bytes_cstr(c->name), c);
    }
}

bool command_names_rename(struct command_names *names, struct bytes from, struct bytes to,
                          const char **why_out) {
    const struct command *command = find_top_level_name(names, from);
    *why_out = "";
    if (!command && command_absent_has(from) && from.ptr[0] != '@')
        return true;
    if (!command) {
        *why_out = "No such command in rename-command";
        return false;
    }
    if (to.len && !bytes_equal_nocase(from, to) && find_top_level_name(names, to)) {
        *why_out = "Target command name already exists";
        return false;
    }
    struct added_name *old = find_added(names, from);
    if (old) {
        mem_free(old->name);
        *old = DYNARRAY_POP(&names->added);
    } else {
        names->is_hidden[command->id] = true;
    }
    if (to.len)
        add(names, to, command); /* I1 */
    return true;
}

const struct command *command_names_find_changed(const struct command_names *names, int argc,
                                                 const struct bytes *argv) {
    const struct command *top = find_top_level_name(names, argv[0]);
    if (!top || argc < 2)
        return top;
    for (const struct command *sub = NULL; (sub = command_sub_next(top, sub)) != NULL;)
        if (!names->is_hidden[sub->id] && bytes_is_word(argv[1], sub->name))
            return sub;
    return command_is_container(top) ? NULL : top;
}

struct bytes command_names_current(const struct command_names *names, const struct command *command) {
    if (command->parent != COMMAND_NONE)
        command = command_get(command->parent);
    for (size_t i = 0; i < names->added.count; i++)
        if (names->added.items[i].command == command)
            return bytes_of(names->added.items[i].name, names->added.items[i].len);
    return names->is_hidden[command->id] ? BYTES_NONE : bytes_cstr(command->name);
}

/* Redis propagates changes to search indexes under these names; before version 8 without the first underscore. */
static const struct {
    const char *name;
    enum command_id id;
} propagated[] = {
    {"_FT._CREATEIFNX", COMMAND_FT_CREATE},       {"_FT._ALTERIFNX", COMMAND_FT_ALTER},
    {"_FT._DROPINDEXIFX", COMMAND_FT_DROPINDEX},  {"_FT._DROPIFX", COMMAND_FT_DROP},
    {"_FT._ALIASADDIFNX", COMMAND_FT_ALIASADD},   {"_FT._ALIASDELIFX", COMMAND_FT_ALIASDEL},
    {"_FT.ALIASUPDATE", COMMAND_FT_ALIASUPDATE},  {"_FT.SYNUPDATE", COMMAND_FT_SYNUPDATE},
    {"_FT.DICTADD", COMMAND_FT_SYNUPDATE},        {"_FT.DICTDEL", COMMAND_FT_SYNUPDATE},
    {"_FT._RESTOREIFNX", COMMAND_FT_RESTOREIFNX},
};

static const struct command *find_propagated(struct bytes name) {
    for (size_t i = 0; i < COUNT_OF(propagated); i++)
        if (bytes_equal_nocase(name, bytes_cstr(propagated[i].name)) ||
            bytes_equal_nocase(name, bytes_cstr(propagated[i].name + 1)))
            return command_get(propagated[i].id);
    return NULL;
}

struct bytes command_names_propagated(const struct command *command) {
    size_t i = 0;
    while (i < COUNT_OF(propagated) && propagated[i].id != command->id)
        i++;
    must(i < COUNT_OF(propagated));
    return bytes_cstr(propagated[i].name);
}

const struct command *command_names_find_either(const struct command_names *names, bool prefers_renamed,
                                                int argc, const struct bytes *argv) {
    const struct command *original = command_find(argc, argv);
    if (original == NULL && argc != 0)
        original = find_propagated(argv[0]);
    if (names == NULL || (original != NULL && !prefers_renamed))
        return original;
    const struct command *renamed = command_names_find_changed(names, argc, argv);
    return renamed != NULL ? renamed : original;
}
