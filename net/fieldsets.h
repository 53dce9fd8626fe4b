/* fieldsets.h: named lists of hash fields, created by HIMPORT PREPARE and used by HIMPORT SET.
 *
 * The connection owns them; RESET or a disconnect frees them. */
#pragma once

#include "net/conn.h"

struct fieldset {
    struct fieldset *next; /* next in the connection's list */
    struct bytes name;     /* name and field bytes follow the array in the same allocation */
    int count;
    struct bytes fields[];
};

/* Returns the fieldset, valid until it is dropped or replaced, or NULL. */
const struct fieldset *fieldsets_find(const struct conn *conn, struct bytes name);

/* Adds or replaces a fieldset. Copies its arguments. */
void fieldsets_put(struct conn *conn, struct bytes name, int count, const struct bytes *fields);

/* Removes a fieldset; returns false if it does not exist. */
bool fieldsets_drop(struct conn *conn, struct bytes name);

/* Removes all fieldsets and returns their count. */
int fieldsets_drop_all(struct conn *conn);
