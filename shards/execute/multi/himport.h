/* himport.h: expands HIMPORT SET before it is sent to the key's owner.
 *
 * Only the caller knows the fieldset. In the expanded command, field-value pairs follow the fieldset name, as in
 * HSET. */
#pragma once

#include "core/command/command.h"
#include "net/fieldsets.h"

struct himport {
    int argc;
    struct bytes *argv; /* the bytes are borrowed from the command and the fieldset */
    const char *error;  /* the line of the error reply; NULL: none */
};

/* True for HIMPORT SET, which needs its caller's fieldsets. */
static inline bool himport_is_set(const struct command *command) {
    return command_has(command, TRAIT_USES_FIELDSET);
}

/* Expands a command on the caller's shard. Call himport_close afterwards, even if `error` is set. */
struct himport himport_open(struct fieldsets owner, int argc, const struct bytes *argv);

void himport_close(struct himport *import);
