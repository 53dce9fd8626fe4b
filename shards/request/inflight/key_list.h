/* key_list.h: the name, database and owner of each key of a command or transaction.
 *
 * commands.def gives the key positions. This module adds the database, which for MOVE and COPY may differ from the
 * selected one. Names are borrowed from the arguments. */
#pragma once

#include "core/command/command.h"

struct server;

struct key_ref {
    struct bytes name;
    int db;
    unsigned owner;
    bool needs_value; /* see cold_needs_values; key_list_add leaves it false */
};

/* A growable array. Unlike a DYNARRAY of this layer it counts towards maxmemory, because WATCH can keep it for long. */
struct key_list {
    struct key_ref *items;
    unsigned count;
    unsigned cap;
};

void key_list_init(struct key_list *list);
void key_list_deinit(struct key_list *list);

/* Appends a key whose owner is known. */
void key_list_push(struct key_list *list, struct key_ref key);

/* Adds one key, and finds its owner. Borrows `name` for as long as the list has the key. */
void key_list_add(struct key_list *list, const struct server *server, struct bytes name, int db);

/* Adds the keys of a command run in database `db`. Adds nothing if the arguments do not match the key specification;
 * the handler reports that error. */
void key_list_add_command(struct key_list *list, const struct server *server, const struct command *command,
                          int argc, const struct bytes *argv, int db);

/* A shortcut for a command that always has one key: gives what key_list_add_command would add. Else returns false. */
bool key_list_find_only(struct key_ref *key_out, const struct server *server, const struct command *command,
                        int argc, const struct bytes *argv, int db);

/* True if all keys have one owner, which is then in *owner_out; also with no key at all (owner 0). */
bool key_list_has_one_owner(const struct key_list *list, unsigned *owner_out);
