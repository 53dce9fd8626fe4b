/* himport.h: expands HIMPORT SET before it is sent to the key's owner.
 *
 * Only the connection knows the fieldset. In the expanded command, field-value pairs follow the fieldset name, as in
 * HSET. */
#pragma once

#include "core/command/command.h"

struct conn;
struct request;
struct shard;

struct himport {
    int argc;
    struct bytes *argv; /* the bytes are borrowed from the command and the fieldset */
    const char *error;  /* the line of the error reply; NULL: none */
};

/* True for HIMPORT SET, which needs its connection's fieldsets. */
static inline bool himport_is_set(const struct command *command) {
    return command_has(command, TRAIT_USES_FIELDSET);
}

/* Expands a command on the connection's shard. Call himport_close afterwards, even if `error` is set. */
struct himport himport_open(const struct conn *conn, int argc, const struct bytes *argv);

void himport_close(struct himport *import);
