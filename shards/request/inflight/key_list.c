/* key_list.c: a growable array. Duplicates are kept; locking and lending ignore them. */
#include "shards/request/inflight/key_list.h"

#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/command/command_id.h"
#include "core/exec/cold.h"
#include "shards/runtime/server.h"

void key_list_init(struct key_list *list) {
    *list = (struct key_list){0};
}

void key_list_deinit(struct key_list *list) {
    mem_free(list->items);
    key_list_init(list);
}

void key_list_push(struct key_list *list, struct key_ref key) {
    if (list->count == list->cap) {
        list->cap = list->cap ? list->cap * 2 : 8;
        list->items = mem_realloc_uncounted(list->items, list->cap * sizeof *list->items);
    }
    list->items[list->count++] = key;
}

void key_list_add(struct key_list *list, const struct server *server, struct bytes name, int db) {
    key_list_push(list, (struct key_ref){.name = name, .db = db, .owner = shard_of_key(server, name)});
}

/* Parses a database index; returns `otherwise` if it is invalid. */
static int key_list_db(const struct server *server, struct bytes text, int otherwise) {
    int64_t db;
    bool is_one = num_parse_int(text, &db) && db >= 0 && db < server->shards[0]->engine.db_count;
    return is_one ? (int)db : otherwise;
}

/* The destination of COPY ... DB n. */
static int key_list_copy_db(const struct server *server, int argc, const struct bytes *argv, int db) {
    for (int i = 3; i + 1 < argc; i++)
        if (bytes_is_word(argv[i], "DB"))
            db = key_list_db(server, argv[i + 1], db);
    return db;
}

void key_list_add_command(struct key_list *list, const struct server *server, const struct command *command,
                          int argc, const struct bytes *argv, int db) {
    struct command_keys keys;
    command_keys_init(&keys);
    if (command_keys_find(command, argc, argv, &keys))
        for (int k = 0; k < keys.count; k++) {
            bool is_copy = command->id == COMMAND_COPY && k == 1;
            key_list_add(list, server, argv[keys.index[k]],
                         is_copy ? key_list_copy_db(server, argc, argv, db) : db);
            list->items[list->count - 1].needs_value =
                k < cold_count_value_keys(command, keys.count) && cold_needs_values(command, argc, argv);
        }
    if (command->id == COMMAND_MOVE && keys.count == 1)
        key_list_add(list, server, argv[1], key_list_db(server, argv[2], db));
    command_keys_deinit(&keys);
}

bool key_list_find_only(struct key_ref *key_out, const struct server *server, const struct command *command,
                        int argc, const struct bytes *argv, int db) {
    const struct command_keyspec *spec = command->keys;
    if (command->scope != SCOPE_KEY || command->id == COMMAND_MOVE || command->keyspec_count != 1 ||
        spec->find != KEYFIND_RANGE || spec->first != spec->last || spec->first >= argc)
        return false;
    struct bytes name = argv[spec->first];
    *key_out = (struct key_ref){name, db, shard_of_key(server, name), cold_needs_values(command, argc, argv)};
    return true;
}

bool key_list_has_one_owner(const struct key_list *list, unsigned *owner_out) {
    *owner_out = list->count ? list->items[0].owner : 0;
    for (unsigned i = 1; i < list->count; i++)
        if (list->items[i].owner != *owner_out)
            return false;
    return true;
}
