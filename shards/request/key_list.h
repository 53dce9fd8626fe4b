/* key_list.h: the keys that one command, or several that run as one, will touch: name, database and owner of each.
 *
 * commands.def says where a command's keys stand among its arguments; this adds the database, which for MOVE and COPY
 * is not always the client's. Names are borrowed from the arguments. */
#pragma once

#include "core/command/command.h"

struct server;

struct key_ref {
    struct bytes name;
    int db;
    unsigned owner;
};

struct key_list {
    struct key_ref *items;
    unsigned count;
    unsigned cap;
};

void key_list_init(struct key_list *list);
void key_list_deinit(struct key_list *list);

void key_list_add(struct key_list *list, const struct server *server, struct bytes name, int db);

/* Adds the keys of a command that is run with database `db` selected. Arguments that do not fit its key specification
 * add none: its handler will say what is wrong with them. */
void key_list_add_command(struct key_list *list, const struct server *server, const struct command *command,
                          int argc, const struct bytes *argv, int db);

/* True if all keys have one owner, which is then in *owner_out; also with no key at all (owner 0). */
bool key_list_has_one_owner(const struct key_list *list, unsigned *owner_out);
