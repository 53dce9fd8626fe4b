/* himport.h: HIMPORT SET on its way from the connection, which knows the names of the fields, to the owner of the key.
 *
 * The command is spelled out: behind the fieldset's name come pairs of a field and its value, as in HSET. */
#pragma once

#include "core/command/command.h"

struct conn;
struct request;
struct shard;

struct himport {
    int argc;
    struct bytes *argv; /* the texts are those of the command and of the fieldset */
    const char *error;  /* the line of the error reply; NULL: none */
};

/* Does the command need its connection's fieldsets? */
static inline bool himport_is_set(const struct command *command) {
    return command->id == COMMAND_HIMPORT_SET;
}

/* Spells a command out; himport_close afterwards, whatever came of it. */
struct himport himport_open(const struct conn *conn, int argc, const struct bytes *argv);

void himport_close(struct himport *import);
