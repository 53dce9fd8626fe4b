/* resp_auth.h: the AUTH command that this server sends to another. */
#pragma once

#include "core/resp/resp_write.h"

/* Appends `AUTH [user] password`. `name` is what the receiver calls that command. `user` is BYTES_NONE for the default
 * user; an empty user name is sent as it is. */
static inline void resp_auth_put(struct buf *out, const char *name, struct bytes user,
                                 struct bytes password) {
    struct resp_out resp = resp_command(out, user.ptr != NULL ? 3 : 2, name);
    if (user.ptr != NULL)
        resp_bulk(&resp, user);
    resp_bulk(&resp, password);
}
