/* warm_save.h: saves the keys file for a warm restart (warm.h). The functions block, and require server->warm.
 *
 * A flash tier can make a server guard its data (warm.h), because snapshots of that size are often impractical.
 * The fingerprints of evicted keys are not worth saving: new evictions soon replace them. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/err.h"

struct server;

/* Returns the error that would now prevent the saving of the keys file. It leaves no file. On any thread, while the
 * shards run. */
enum err warm_save_probe(const struct server *server) ATTR_MUST_USE;

struct warm_save_options {
    const char *node_id;
    bool has_aof;            /* the AOF was loadable when the server began to stop */
    bool is_forced;          /* give up after an error, even if that loses data */
    struct bytes repl_state; /* may be empty */
    /* Called if the save has made no progress for disk-stall-timeout, and may be given up. It must end the process. */
    void (*exit_stalled)(struct server *server);
};

/* Saves the data set, which must be complete, and logs the outcome. On the main thread, when no shard runs and the
 * snapshot and the AOF no longer change. If neither of them has the data and warm_guards_data holds, it tries until it
 * succeeds. With is_forced, it returns false instead. */
bool warm_save(struct server *server, const struct warm_save_options *options);
